/**
 * Compares the objects of a settled cluster with those of the reference runs (no faults, no stale caches) after the
 * same steps of the user.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { SELECTED_NODE_ANNOTATION } from '#src/api/volume-binding.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { OperatorFault } from '#src/sim/story/operator-faults.ts';
import { manifestsOfStory, type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import { POD_LANE } from '../objects.ts';
import type { ServiceAllocations } from '../service-allocations.ts';
import type { StateDraft } from '../state.ts';
import type { ActorStory } from '../story.ts';
import type { ReconcilerWatches } from './caches.ts';
import { withoutTimesInNames } from './timestamps.ts';

export interface EndDifference {
  readonly object: string;
  readonly field: string;
  readonly expected: string;
  readonly found: string;
}

/**
 * Takes the objects of calm runs that differ only in their seeds. The result compares other objects with them, and leaves out
 * what the story ignores under a fault.
 */
export type EndComparer = (
  calm: readonly (readonly KubeObject[])[],
) => (objects: readonly KubeObject[], fault: OperatorFault | undefined) => EndDifference[];

/** The suffixes that the search generates (store.ts). Which one an object gets depends on the order of steps. */
export const GENERATED_SUFFIX = /(?<=[a-z\d]-)([a-z\d])\1{4}(?![a-z\d])/g;
/** A number or a truth value may be in a field by chance. */
const TELLING_VALUE = /^(?!true$|false$)(?=.*[a-z]).{3,}$/is;

interface ComparisonSetup {
  readonly story: ActorStory;
  readonly watches: ReconcilerWatches;
  readonly compareEnds: EndComparer;
  readonly allocations: ServiceAllocations;
}

export class EndComparison {
  readonly #setup: ComparisonSetup;
  readonly #named: ReadonlySet<string>;
  /** By the number of the user's steps, the states in which the calm runs came to rest. */
  readonly #calm = new Map<number, StateDraft[]>();
  /** By that number too, how the end differs if the user takes all those steps at once. */
  readonly #hasty = new Map<number, EndDifference[]>();
  readonly #comparers = new Map<number, ReturnType<EndComparer>>();

  constructor(setup: ComparisonSetup) {
    this.#setup = setup;
    // Definitions cannot change, and can have megabytes.
    const manifests = manifestsOfStory(setup.story).filter(({ kind }) => kind !== 'CustomResourceDefinition');
    this.#named = new Set(manifests.map(titleOfObject));
  }

  /** Notes a state at rest of a run without faults or lag, in which each step of the user has waited for rest. */
  noteCalmState(state: StateDraft): void {
    this.#calm.getOrInsert(state.history.facts.told, []).push(state);
  }

  /** Notes the state at rest after the user has taken each step as early as possible. Call it after the calm runs. */
  noteHastyState(state: StateDraft): void {
    const { told } = state.history.facts;
    if (this.#calm.has(told)) this.#hasty.set(told, this.#compare(told, this.#comparedObjectsOf(state), undefined));
  }

  calmStateAt(told: number): StateDraft | undefined {
    return this.#calm.get(told)?.[0];
  }

  /**
   * An update is lost if a field still has its value from before a step, although its end does not depend on timing. That is
   * shown if the hastiest user gets the calm run's value too, or if that value is one which the user has written.
   */
  listDifferences(state: StateDraft): (EndDifference & { isLostUpdate: boolean; ignoredStep: number | undefined })[] {
    const { told, reconcilerFault } = state.history.facts;
    const objects = this.#comparedObjectsOf(state);
    const differences = this.#compare(told, objects, reconcilerFault);
    const earlier = [...this.#calm.keys()]
      .filter((at) => at < told && differences.length > 0)
      .map((at) => ({ at, differences: this.#compare(at, objects, reconcilerFault) }));
    return differences.map((one) => {
      const keptFrom = earlier.findLast((before) => agreesOn(one, before.differences))?.at;
      const isUsers = (value: string): boolean => one.expected.includes(value) && !one.found.includes(value);
      const isLostUpdate =
        keptFrom !== undefined &&
        (agreesOn(one, this.#hasty.get(told) ?? []) ||
          this.#setup.story.steps.slice(keptFrom, told).flatMap(listTellingValues).some(isUsers));
      const ignoredStep = isLostUpdate ? undefined : this.#findIgnoredStep(one, state);
      return { ...one, isLostUpdate: isLostUpdate || ignoredStep !== undefined, ignoredStep };
    });
  }

  /**
   * Returns the number of an edit that the calm run has lost. It shows in this field of an object of the reconciler's, and in
   * none of them there. A field that is kept on purpose, such as a selector, has a neighbour that follows the edit.
   */
  #findIgnoredStep(difference: EndDifference, state: StateDraft): number | undefined {
    const { object, field, found } = difference;
    const { told } = state.history.facts;
    const calm = this.calmStateAt(told)!;
    const { made } = calm.reconciler!;
    const isMade = (title: string): boolean => made.some(({ slot }) => slot.title === title.replace(/\/.*\//, '/'));
    if (!isMade(object) || field === 'count' || field.startsWith('status')) return undefined;
    // An edit of work that has finished rightly changes nothing.
    if (calm.lanes[POD_LANE]!.store.versions.some((pod) => isPodTerminal(pod.object as Pod))) return undefined;
    const isOfLastEdit =
      isPlainEdit(this.#setup.story.steps[told - 1]) &&
      !agreesOn(difference, this.#hasty.get(told) ?? []) &&
      agreesOn(difference, this.#hasty.get(told - 1) ?? []);
    const hasChanged = (one: EndDifference): boolean => one.field === 'count' || isMade(one.object);
    if (isOfLastEdit && !this.#compare(told - 1, this.#comparedObjectsOf(calm), undefined).some(hasChanged))
      return told;
    const at = this.#setup.story.steps.slice(0, told).findLastIndex((step) => listEditedValues(step).includes(found));
    if (at === -1) return undefined;
    const word = new RegExp(`(?<![\\w.])${RegExp.escape(found)}(?![\\w.])`);
    const hasArrived = made.some(({ slot }) => {
      const { metadata: { labels, annotations } = {}, ...rest } = calm.stored(slot)!.object;
      return listLeaves([labels, annotations, { ...rest, status: undefined }]).some((leaf) => word.test(String(leaf)));
    });
    return hasArrived ? undefined : at + 1;
  }

  #compare(told: number, objects: readonly KubeObject[], fault: OperatorFault | undefined): EndDifference[] {
    const create = () => this.#setup.compareEnds(this.#calm.get(told)!.map((one) => this.#comparedObjectsOf(one)));
    return withoutIdleConditions(this.#comparers.getOrInsertComputed(told, create)(objects, fault));
  }

  /** The story's objects and the reconciler's, without what built-in controllers record of the way there. */
  #comparedObjectsOf(state: StateDraft): KubeObject[] {
    const made = new Set(state.reconciler!.made.map(({ slot }) => slot));
    const { watches, allocations } = this.#setup;
    return state.lanes
      .flatMap(({ store }) => store.versions.filter(({ slot }) => made.has(slot) || this.#named.has(slot.title)))
      .map(({ slot, object }) => {
        const text = JSON.stringify({ ...object, metadata: { ...object.metadata, managedFields: undefined } });
        const copy = JSON.parse(withoutTimesInNames(text).replace(GENERATED_SUFFIX, 'xxxxx')) as KubeObject & {
          status?: unknown;
          spec?: { nodeName?: string; ports?: { nodePort?: number }[] };
        };
        if (slot.resource.custom !== undefined) return withoutWordsOfConditions(copy);
        if (!watches.primaries.includes(slot.resource) || slot.resource.group === 'apps') delete copy.status;
        delete copy.spec?.nodeName;
        // A cluster draws these at random. Here they follow the order of the ports, which may be that of a map.
        for (const port of copy.spec?.ports ?? [])
          if (port.nodePort !== undefined && !allocations.isAsked(slot, port.nodePort)) delete port.nodePort;
        delete copy.metadata?.annotations?.[SELECTED_NODE_ANNOTATION];
        delete copy.metadata?.annotations?.['deprecated.daemonset.template.generation'];
        delete copy.metadata?.annotations?.['deployment.kubernetes.io/revision'];
        return copy;
      });
  }
}

/**
 * Many operators add a condition such as `Progressing` only once it has been true. So one that is false says the same as none,
 * and whether it is there depends on what the operator has happened to see.
 */
export function withoutIdleConditions(differences: readonly EndDifference[]): EndDifference[] {
  const idle = differences.flatMap(({ object, field, expected, found }) => {
    const [, condition] = /^(status\.conditions\[(?!Ready\]|Available\]).*\]\.)status$/.exec(field) ?? [];
    return condition !== undefined && [expected, found].toSorted().join() === '(absent),False'
      ? { object, condition }
      : [];
  });
  return differences.filter(
    (one) => !idle.some(({ object, condition }) => one.object === object && one.field.startsWith(condition)),
  );
}

/** A condition's message tells how it came about, as "created" or "updated" does. So does the reason of one that holds. */
export function withoutWordsOfConditions<T extends { status?: unknown }>(object: T): T {
  const { conditions } = (object.status ?? {}) as { conditions?: unknown };
  for (const condition of Array.isArray(conditions) ? conditions.filter(isRecord) : []) {
    delete condition['message'];
    if (condition['status'] === 'True') delete condition['reason'];
  }
  return object;
}

/** If the number of objects differs, their fields were not compared. */
const agreesOn = ({ object, field }: EndDifference, differences: readonly EndDifference[]): boolean =>
  !differences.some((one) => one.object === object && (one.field === field || one.field === 'count'));

const listLeaves = (value: unknown): unknown[] =>
  typeof value === 'object' && value !== null ? Object.values(value).flatMap(listLeaves) : [value];

/** A switch such as `paused` rightly does nothing to finished work, and stops that which is under way. */
const isPlainEdit = (step: StoryStep | undefined): boolean =>
  step?.do === 'patch' && !listLeaves(JSON.parse(step.patch)).some((leaf) => /^(?:true|false)$/i.test(String(leaf)));

function listEditedValues(step: StoryStep): string[] {
  if (step.do === 'image') return [step.to];
  const leaves = step.do === 'patch' ? listLeaves(JSON.parse(step.patch)) : [];
  return leaves.flatMap((leaf) => (typeof leaf === 'string' || typeof leaf === 'number' ? String(leaf) : []));
}

function listTellingValues(step: StoryStep): string[] {
  const listTexts = (value: unknown): string[] =>
    listLeaves(value).filter((leaf) => typeof leaf === 'string' && TELLING_VALUE.test(leaf)) as string[];
  if (step.do === 'image') return [step.to];
  if (step.do === 'patch') return listTexts(JSON.parse(step.patch));
  return step.do === 'apply' ? step.objects.flatMap((one) => listTexts((one as { spec?: unknown }).spec)) : [];
}
