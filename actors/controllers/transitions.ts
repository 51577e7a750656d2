/**
 * Keeps the last transitions of every object's actor, with their causes. They are stored packed, since most objects are
 * settled and seldom inspected; the text is generated on request.
 */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import { formatTime, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { ChangeType } from '#src/client/object-copy.ts';

/** The number of transitions retained per object, even while the object is settled. */
export const TRANSITIONS_PER_ACTOR = 5;
/**
 * The maximum number of objects per kind whose transitions are retained. The least recently changed is dropped first.
 */
export const TRANSITION_HISTORIES_MAX = 100_000;

export interface ActorTransition {
  /** The time of the transition, in RFC 3339 format. */
  at: string;
  event: string;
  from: string;
  to: string;
  /**
   * The states' names in the state machine. They are set only if `from` and `to` show legacy names, which earlier
   * releases used.
   */
  lifecycleFrom?: string;
  lifecycleTo?: string;
  /** A description of the change that caused the transition, such as "Pod web-1 became ready". */
  cause?: string;
  /** The object that `cause` names. Not every user is allowed to see it. */
  about?: { group: string; resource: string; namespace?: string; name: string };
}

/** The change to a watched object that triggered an actor's reconcile. */
export interface TriggeringChange {
  /** The resource of the changed object. */
  readonly resource: ResourceRef;
  readonly type: ChangeType;
  readonly object: KubeObject;
  readonly previous: KubeObject | undefined;
}

/** Descriptions of a change, the most informative first. */
const NEWS: readonly { says: string; when: (change: TriggeringChange) => boolean }[] = [
  { says: 'was deleted', when: ({ type }) => type === 'DELETED' },
  { says: 'was created', when: ({ type }) => type === 'ADDED' },
  { says: 'is being deleted', when: turned((object) => object.metadata?.deletionTimestamp !== undefined) },
  { says: 'failed', when: turned(({ status }: WithStatus) => status?.phase === 'Failed' || isTrue(status, 'Failed')) },
  {
    says: 'finished',
    when: turned(({ status }: WithStatus) => status?.phase === 'Succeeded' || isTrue(status, 'Complete')),
  },
  { says: 'became ready', when: turned(({ status }: WithStatus) => isTrue(status, 'Ready')) },
  { says: 'is not ready any more', when: turned(({ status }: WithStatus) => !isTrue(status, 'Ready')) },
  { says: 'got a node', when: turned(({ spec }: WithStatus) => Boolean(spec?.nodeName)) },
  { says: 'was bound', when: turned(({ status }: WithStatus) => status?.phase === 'Bound') },
  { says: 'has more Pods that are ready', when: ({ object, previous }) => readyOf(object) > readyOf(previous) },
  { says: 'has fewer Pods that are ready', when: ({ object, previous }) => readyOf(object) < readyOf(previous) },
  {
    says: 'has a new spec',
    when: ({ object, previous }) => object.metadata?.generation !== previous?.metadata?.generation,
  },
  { says: 'changed', when: () => true },
];

interface WithStatus extends KubeObject {
  spec?: { nodeName?: string };
  status?: { phase?: string; readyReplicas?: number; numberReady?: number; conditions?: Condition[] };
}
interface Condition {
  type: string;
  status: string;
}

const isTrue = (status: WithStatus['status'], type: string): boolean => isConditionTrue(status?.conditions, type);

function readyOf(object: WithStatus | undefined): number {
  return object?.status?.readyReplicas ?? object?.status?.numberReady ?? 0;
}

function turned(holds: (object: WithStatus) => boolean): (change: TriggeringChange) => boolean {
  return ({ object, previous }) => holds(object) && previous !== undefined && !holds(previous);
}

/** Formats a resource as `pods` or `jobs.batch`. */
const wordOf = ({ group, resource }: ResourceRef): string => (group === '' ? resource : `${resource}.${group}`);

/**
 * Returns the name of the object that caused a transition, with its namespace if that differs from the namespace of the
 * actor's object.
 */
function nameOf({ metadata }: KubeObject, key: string): string {
  const { namespace = '', name = '' } = metadata ?? {};
  return namespace === '' || key.startsWith(`${namespace}/`) ? name : `${namespace}/${name}`;
}

function causeOf(word: string, named: string, key: string): Required<Pick<ActorTransition, 'cause' | 'about'>> {
  const [resource = '', ...rest] = word.split('.');
  const group = rest.join('.');
  const kind = BUILT_IN_KINDS.find((one) => one.resource === resource && one.group === group);
  const [namespace, name] = named.includes('/') ? named.split('/') : [key.split('/').at(-2), named];
  const place = kind?.namespaced === false || namespace === undefined ? {} : { namespace };
  return { cause: `${kind?.kind ?? resource} ${named}`, about: { group, resource, ...place, name: name ?? '' } };
}

/** Interns a small set of strings as integer codes. */
class StringTable {
  readonly #words: string[] = [''];
  readonly #max: number;

  constructor(bits: number) {
    this.#max = 2 ** bits;
  }

  /** Returns the code of a string, or 0 if the table is full. */
  code(word: string): number {
    const known = this.#words.indexOf(word);
    if (known >= 0) return known;
    return this.#words.length < this.#max ? this.#words.push(word) - 1 : 0;
  }

  word(code: number): string {
    return this.#words[code] ?? '';
  }
}

/**
 * A transition takes three array slots: the seconds since 1970, its packed codes, and the name of the object that
 * caused it.
 */
const SLOTS = 3;
/**
 * The bit widths of a packed transition, from the lowest bits: from, to, event, index in `NEWS` + 1, and the resource
 * of the cause. Together they fit a V8 small integer.
 */
const BITS = { state: 6, event: 3, news: 5, resource: 8 };

export class ActorTransitionHistory {
  readonly #rings = new Map<string, (number | string)[]>();
  readonly #states = new StringTable(BITS.state);
  readonly #events = new StringTable(BITS.event);
  readonly #resources = new StringTable(BITS.resource);

  record(
    key: string,
    step: { atMs: number; event: string; from: string; to: string },
    change: TriggeringChange | undefined,
  ): void {
    const news = change === undefined ? 0 : NEWS.findIndex(({ when }) => when(change)) + 1;
    let code = change === undefined ? 0 : this.#resources.code(wordOf(change.resource));
    code = (code << BITS.news) | news;
    code = (code << BITS.event) | this.#events.code(step.event);
    code = (code << BITS.state) | this.#states.code(step.to);
    code = (code << BITS.state) | this.#states.code(step.from);
    const before = this.#rings.get(key) ?? [];
    // Delete and reinsert, so that the most recently changed objects are last in the map. The array is copied to its
    // exact length, because V8 grows arrays by 16 slots.
    this.#rings.delete(key);
    const kept = before.slice(Math.max(0, before.length - (TRANSITIONS_PER_ACTOR - 1) * SLOTS));
    this.#rings.set(
      key,
      kept.concat([Math.floor(step.atMs / 1000), code, change === undefined ? '' : nameOf(change.object, key)]),
    );
    if (this.#rings.size > TRANSITION_HISTORIES_MAX) this.#rings.delete(this.#rings.keys().next().value ?? '');
  }

  /** Returns the target state of the object's last transition; '' if none is recorded. */
  last(key: string): string {
    const bits = this.#rings.get(key)?.at(-2) as number | undefined;
    return bits === undefined ? '' : this.#states.word((bits >> BITS.state) & (2 ** BITS.state - 1));
  }

  /** Returns the object's transitions, oldest first. */
  of(key: string): ActorTransition[] {
    const ring = this.#rings.get(key) ?? [];
    return Array.from({ length: ring.length / SLOTS }, (_, at) => {
      const [seconds, bits, name] = ring.slice(at * SLOTS) as [number, number, string];
      let rest = bits;
      const take = (count: number): number => {
        const value = rest & (2 ** count - 1);
        rest >>= count;
        return value;
      };
      const from = this.#states.word(take(BITS.state));
      const to = this.#states.word(take(BITS.state));
      const event = this.#events.word(take(BITS.event));
      const says = NEWS[take(BITS.news) - 1]?.says;
      const step = { at: formatTime(seconds * 1000), event, from, to };
      if (says === undefined) return step;
      const { cause, about } = causeOf(this.#resources.word(rest), name, key);
      return { ...step, cause: `${cause} ${says}`, about };
    });
  }

  forget(key: string): void {
    this.#rings.delete(key);
  }
}
