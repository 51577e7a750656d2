/**
 * Runs the production code that executes an intent (an effect that a controller has decided on) in the model checker,
 * one request to the store at a time. A suspended async function cannot be copied into several states. So a point at
 * which it waits is remembered with all the answers that led there, and to go on with a new answer, the code is run
 * again from its beginning with those answers.
 */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { createExpectations, type Expectations } from '#actors/controllers/expectations.ts';
import { type OpenCreateNames, withIdempotentCreates } from '#actors/controllers/idempotent-creates.ts';
import type { ActorIntent } from '#actors/plan.ts';
import { type HostSafeguards, mayObserve } from '#actors/safeguards.ts';
import type { KubeObject } from '#src/api/object.ts';
import { assert } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Client, Write } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { AnswerTree, NotLearnedYet, Questioning } from './answers.ts';
import type { StoryControllers } from './controllers.ts';
import {
  laneOfResource,
  type Mentions,
  type ObjectPool,
  type ObjectSlot,
  ObjectTable,
  type ObjectVersion,
  type PooledWrite,
  remembered,
} from './objects.ts';
import {
  type ActorDecision,
  isWriteRequest,
  type OpenName,
  type PendingRequests,
  type StateDraft,
  type StoreRequest,
} from './state.ts';
import { generatedNameBytes, type StoreAnswer, type StoryStore } from './store.ts';

/** The code of an intent has ended, failed with this error, or waits. */
export type IntentProgress = 'done' | Error | PendingRequests;

/** All that one run of an intent's code depends on. */
interface Tape {
  readonly slot: ObjectSlot;
  readonly intent: ActorIntent;
  readonly failures: number;
  /** The answers to its questions. */
  readonly answers: readonly unknown[];
  /** The store's answers to each of its proposals. */
  readonly rounds: readonly (readonly StoreAnswer[])[];
}

interface Waiting extends PendingRequests {
  readonly tape: Tape;
  /** What follows, by the store's answers. */
  readonly next: Map<string, AnswerTree<IntentProgress>>;
}

interface IntentRunnerSetup {
  readonly pool: ObjectPool;
  readonly store: StoryStore;
  readonly controllers: StoryControllers;
  readonly safeguards: HostSafeguards;
  readonly settle: () => Promise<void>;
}

/** The number of requests in one proposal that `Proposal.outdated` has bits for. */
export const PROPOSAL_REQUESTS_MAX = 32;
const TERM = 1;

export class IntentRunner {
  readonly #setup: IntentRunnerSetup;
  readonly #trees = new Map<ObjectSlot, Map<string, AnswerTree<IntentProgress>[]>>();
  readonly #openNames = new Map<string, OpenName>();
  #waitingCount = 0;

  constructor(setup: IntentRunnerSetup) {
    this.#setup = setup;
  }

  begin(draft: StateDraft, slot: ObjectSlot, step: ActorDecision['intents'][number]): IntentProgress {
    const { intent, text, memory } = step;
    const { failures } = memory.context;
    const byText = remembered(this.#trees, slot, () => new Map<string, AnswerTree<IntentProgress>[]>());
    const tree = (remembered(byText, text, () => [])[failures] ??= new AnswerTree());
    return this.#follow(draft, tree, { slot, intent, failures, answers: [], rounds: [] });
  }

  resume(draft: StateDraft, pending: PendingRequests, answers: readonly StoreAnswer[]): IntentProgress {
    const { tape, next } = pending as Waiting;
    const key = answers.map((answer) => (answer instanceof Error ? answer.message : answer.id)).join('\n');
    const tree = remembered(next, key, () => new AnswerTree());
    return this.#follow(draft, tree, { ...tape, rounds: [...tape.rounds, answers] });
  }

  #follow(draft: StateDraft, tree: AnswerTree<IntentProgress>, tape: Tape): IntentProgress {
    const given: unknown[] = [];
    const known = tree.recall(draft, given);
    if (known !== undefined) return known;
    throw new NotLearnedYet(async () => {
      const questioning = new Questioning(draft, [...tape.answers, ...given]);
      tree.remember(questioning.asked, await this.#run(tape, questioning), tape.answers.length);
    });
  }

  async #run(tape: Tape, questioning: Questioning): Promise<IntentProgress> {
    const { controllers, settle } = this.#setup;
    const { slot, intent, failures, rounds } = tape;
    const open: { request: StoreRequest; answer: PromiseWithResolvers<KubeObject> }[] = [];
    const send = (request: StoreRequest): Promise<KubeObject> => {
      open.push({ request, answer: Promise.withResolvers() });
      return open.at(-1)!.answer.promise;
    };
    let end: 'done' | Error | undefined;
    controllers.begin({ questioning, reader: slot, write: this.#writer(questioning, send) });
    controllers.kinds[slot.lane]!.perform(intent, slot.key, {
      term: TERM,
      failures,
      expectations: this.#expectations(questioning),
    }).then(
      () => (end = 'done'),
      (error: unknown) => (end = error as Error),
    );
    await settle();
    for (const round of rounds) {
      assert(round.length === open.length, `${intent.kind} sends the same requests after the same answers`);
      open.splice(0).forEach(({ answer }, at) => {
        const given = round[at]!;
        if (given instanceof Error) answer.reject(given);
        else answer.resolve(given.object);
      });
      await settle();
    }
    if (end !== undefined) return end;
    assert(open.length > 0, `${intent.kind} waits for nothing but the store`);
    const requests = open.map(({ request }) => request);
    const answers = questioning.asked.map(({ answer }) => answer);
    const mentions = mentionsOf([...requests, ...answers, ...rounds.flat()]);
    const waiting: Waiting = {
      id: this.#waitingCount++,
      requests,
      mentions,
      tape: { ...tape, answers },
      next: new Map(),
    };
    return waiting;
  }

  /** Returns the writer of a controller. The production code that repeats a create under the same name is part of it. */
  #writer(questioning: Questioning, send: (request: StoreRequest) => Promise<KubeObject>): ControllerContext['write'] {
    const { pool, store, safeguards } = this.#setup;
    const write: ControllerContext['write'] = (_, one) => send(pool.write(one, { isOfController: true }));
    if (!safeguards.createOnce) return write;
    const named: ObjectSlot[] = [];
    let create: PooledWrite;
    const names = this.#namesIn(questioning);
    const bytes = (): Uint8Array => {
      // The question is asked again in other states, so it must not see what this run does later.
      const of = create;
      const taken = [...named];
      const number = questioning.ask((draft) => store.freeNameNumber(draft, of, taken));
      named.push(store.generatedSlot(of, number));
      return generatedNameBytes(number);
    };
    const get = (...[resource, name, where]: Parameters<Client['get']>) =>
      send(pool.slot(laneOfResource(resource), where?.namespace, name));
    return withIdempotentCreates({
      write,
      client: { get } as Client,
      random: { bytes } as unknown as Random,
      open: {
        ...names,
        // A name is generated right after `take` has found none, and this tells `bytes` for which create.
        take(term, one) {
          create = pool.write(one);
          const name = names.take(term, one);
          if (name !== undefined) named.push(pool.slot(create.lane, one.namespace, name));
          return name;
        },
      },
      // The caller throws as soon as the cache has caught up. Making its next observation wait instead is the same.
      caughtUp(resource) {
        const lane = laneOfResource(resource);
        questioning.ask((draft) => draft.await(lane, draft.lanes[lane]!.unseen.length));
        return undefined;
      },
    });
  }

  #namesIn(questioning: Questioning): OpenCreateNames {
    const { pool } = this.#setup;
    const take: OpenCreateNames['take'] = (_, one) => {
      const create = pool.write(one);
      return questioning.ask((draft) => {
        const at = draft.openNames.findIndex((open) => open.create === create);
        const found = draft.openNames[at];
        if (found !== undefined) draft.openNames = draft.openNames.toSpliced(at, 1);
        return found?.slot;
      })?.name;
    };
    return {
      take,
      takeAll(term, one) {
        const names: string[] = [];
        for (let name = take(term, one); name !== undefined; name = take(term, one)) names.push(name);
        return names;
      },
      keep: (_, one, name) => {
        const create = pool.write(one);
        const slot = pool.slot(create.lane, one.namespace, name);
        const id = this.#openNames.size;
        const open = remembered(this.#openNames, `${create.id} ${slot.id}`, () => ({ id, create, slot }));
        questioning.ask((draft) => void (draft.openNames = [...draft.openNames, open]));
      },
    };
  }

  #expectations(questioning: Questioning): Expectations {
    const effectOf = (write: Write, object: KubeObject): void => {
      if (mayObserve(this.#setup.safeguards, false) || !('resource' in write)) return;
      const { namespace, name = '' } = object.metadata ?? {};
      const slot = this.#setup.pool.slot(laneOfResource(write.resource), namespace, name);
      questioning.ask((draft) => draft.await(slot.lane, countAwaitedChanges(draft, slot, write, object)));
    };
    return { effectOf } as Expectations;
  }
}

/**
 * Asks the production expectations how many unseen changes must arrive after this write. The revision of the cache is 0
 * here, and that of an unseen change is its position.
 */
function countAwaitedChanges(draft: StateDraft, slot: ObjectSlot, write: Write, answer: KubeObject): number {
  const { cache, unseen } = draft.lanes[slot.lane]!;
  let seen = 0;
  let cached = cache.get(slot);
  const informer = { resourceVersion: () => String(seen), get: () => cached?.object };
  const expectations = createExpectations(() => informer as unknown as Informer<KubeObject>);
  const resourceVersion = String(unseen.findLastIndex((change) => change.slot === slot) + 1);
  expectations.effectOf(write, { metadata: { ...answer.metadata, resourceVersion } });
  for (; !expectations.caughtUp(); seen += 1) {
    assert(seen < unseen.length, `a cache that has seen everything meets the expectations of a write to ${slot.title}`);
    if (unseen[seen]!.slot === slot) cached = unseen[seen]!.to;
  }
  return seen;
}

/** Collects what the requests and answers of a run refer to. */
function mentionsOf(values: readonly unknown[]): Mentions {
  const flat = values.flatMap((value): readonly unknown[] => (value instanceof ObjectTable ? value.versions : [value]));
  return new Set(
    flat.flatMap((value) => {
      if (typeof value !== 'object' || value === null || value instanceof Error) return [];
      const one = value as ObjectVersion | StoreRequest;
      return 'object' in one || isWriteRequest(one) ? [...one.mentions] : [one];
    }),
  );
}
