/** Describes a step of the model checker for the user: who saw what, and wrote what. */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive, isPodBeingDeleted, isPodReady } from '#src/api/pod-state.ts';
import { isRecord } from '#src/base/is-record.ts';
import { STORY_EPOCH_MS } from './history.ts';
import { LANE_KINDS, type ObjectSlot, type ObjectVersion, POD_LANE } from './objects.ts';
import { type ActorsState, isWriteRequest, type StepEvent, type StoreRequest } from './state.ts';
import type { ActorStep } from './steps.ts';
import { type ActorStory, describeUserStep } from './story.ts';

export interface TakenStep {
  readonly step: ActorStep;
  readonly before: ActorsState;
  readonly after: ActorsState;
  readonly events: readonly StepEvent[];
}

/** The fields that change with others, or that no guarantee depends on. */
const UNTOLD =
  /^metadata\.(resourceVersion|generation|deletionGracePeriodSeconds|managedFields)|Time$|timeAdded$|message$|^status\.(containerStatuses|podIP|fullyLabeled|unavailable)|targetRef\.(kind|namespace|uid)$/;
const FIELDS_TOLD_MAX = 5;

export function tellActorStep(story: ActorStory, taken: TakenStep): string {
  const { events, before, after } = taken;
  const effects = events.flatMap((event) => {
    if (event.type === 'stored') return [tellChange(event)];
    if (event.type === 'refused') return [`${tellRequest(event.write)} fails (${event.reason})`];
    if (event.type === 'sent') return [`it sends: ${event.requests.map(tellRequest).join(', ')}`];
    if (event.type === 'said') return [event.text];
    return event.type === 'seen' && ['see', 'reconciler-sees'].includes(taken.step.do) ? [tellChange(event)] : [];
  });
  const pods = tellPods(after) === tellPods(before) ? '' : ` [${tellPods(after)}]`;
  return `${tellCause(story, taken)}${effects.length > 0 ? `: ${effects.join('; ')}` : ''}${pods}`;
}

function tellCause(story: ActorStory, { step: { do: name, of, nth = 0 }, before, after, events }: TakenStep): string {
  const causes: Record<ActorStep['do'], () => string> = {
    reconcile() {
      const state = events.find((event) => event.type === 'decided')?.decision.state;
      return `${of} observes${tellLag(before, ' while ')}, and is ${state}`;
    },
    arrive: () => `the request of ${of} arrives`,
    retry: () => `the back-off of ${of} ends`,
    see: () => 'the cache sees',
    refuse: () => `⚡ write ${nth + 1} of ${of} is refused`,
    'lose-answer': () => `⚡ the request of ${of} arrives, and its answer is lost`,
    'lose-request': () => `⚡ the request of ${of} is lost`,
    'change-leader': () => `⚡ another server becomes the leader${tellLag(after, '; ')}`,
    'arrive-late': () => 'a request of the former leader arrives',
    'pass-time': () => `a timer fires at ${(after.history.facts.nowMs - STORY_EPOCH_MS) / 1000} s`,
    bind: () => 'the scheduler chooses a node',
    start: () => 'a kubelet starts a Pod',
    finish: () => 'a container exits with code 0',
    stop: () => 'a kubelet stops a Pod',
    remove: () => 'a kubelet has cleaned up',
    crash: () => '⚡ a container exits with code 1',
    'lose-pod': () => '⚡ a Pod is lost',
    'lose-node': () => `⚡ ${of} is lost`,
    provision: () => 'the provisioner acts',
    'control-loop': () => 'the cluster acts',
    collect: () => 'the garbage collector acts',
    'reconciler-acts': () => `the reconcile of ${of} ${before.reconciler?.run === undefined ? 'begins' : 'goes on'}`,
    'reconciler-sees': () => "the reconciler's cache sees",
    'former-acts': () => `the former instance goes on with ${of}`,
    'former-write-arrives': () => 'the write of the former instance arrives',
    kill: () => '⚡ the reconciler is killed, and starts again',
    'lost-answer': () => `⚡ the reconcile of ${of} gets no answer to a write`,
    'stale-state': () => 'an API server falls behind',
    'restart-stale': () => '⚡ the reconciler starts again, and fills its caches from that server',
    'missed-state': () => `⚡ the reconciler's watch of ${of} expires, and it lists again`,
    'leader-change': () => `⚡ a new instance takes over during the reconcile of ${of}`,
    'second-instance': () => `⚡ a second instance starts during the reconcile of ${of}`,
    user: () => `the user ${describeUserStep(story.steps[before.history.facts.told]!)}`,
    evict: () => 'the drain evicts a Pod',
    heal: () => 'the faults stop, and everything takes its turn',
    repeat: () => 'the state is one that it was before',
  };
  return causes[name]();
}

/** Says which caches are behind the store, after `lead`; empty if none is. */
export function tellLag({ lanes }: ActorsState, lead: string): string {
  const behind = lanes.flatMap(({ unseen }, lane) =>
    unseen.length > 0 ? [`${unseen.length} ${LANE_KINDS[lane]}`] : [],
  );
  const count = lanes.reduce((sum, { unseen }) => sum + unseen.length, 0);
  return count === 0 ? '' : `${lead}the cache lacks ${behind.join(' and ')} ${count === 1 ? 'change' : 'changes'}`;
}

export function tellPods({ lanes }: ActorsState): string {
  const pods = lanes[POD_LANE]!.store.versions.map(({ object }) => object as Pod);
  const live = pods.filter(isPodActive);
  const ending = pods.filter(isPodBeingDeleted).length;
  const count = `${live.length} ${live.length === 1 ? 'Pod' : 'Pods'}, ${live.filter(isPodReady).length} ready`;
  return ending === 0 ? count : `${count}, ${ending} terminating`;
}

function tellRequest(request: StoreRequest): string {
  if (!isWriteRequest(request)) return `get ${request.title}`;
  const { write, slot, resource } = request;
  const title = slot?.title ?? `a ${resource.kind}`;
  const replicas =
    write.verb === 'patch' ? (write.patch.body as { spec?: { replicas?: number } }).spec?.replicas : undefined;
  if (typeof replicas === 'number') return `scale ${title} to ${replicas}`;
  return `${write.verb} ${'subresource' in write && write.subresource === 'status' ? 'the status of ' : ''}${title}`;
}

export function tellChange(change: {
  slot: ObjectSlot;
  from: ObjectVersion | undefined;
  to: ObjectVersion | undefined;
}): string {
  const { slot, from, to } = change;
  if (to === undefined) return `${slot.title} is gone`;
  if (from === undefined) {
    const { replicas } = (to.object as { spec?: { replicas?: unknown } }).spec ?? {};
    return `${slot.title} is created${typeof replicas === 'number' ? ` with replicas ${replicas}` : ''}`;
  }
  const old = fieldsOf(from.object);
  const now = fieldsOf(to.object);
  const changed = [...new Set([...now.keys(), ...old.keys()])].filter((path) => old.get(path) !== now.get(path));
  if (changed.includes('metadata.deletionTimestamp')) return `${slot.title} is terminating`;
  const visible = changed.filter((path) => !path.startsWith('metadata.annotations'));
  if (visible.length === 0) return `${slot.title} has new ${changed.length > 0 ? 'annotations' : 'details'}`;
  const told = visible.slice(0, FIELDS_TOLD_MAX).map((path) => {
    const name = /^spec\.[a-zA-Z]+$/.test(path)
      ? path
      : path.replace(/^(status\.(conditions\.)?|spec\.template\..*\.|metadata\.)/, '');
    if (now.get(path)?.includes('\n') === true) return `a new ${name}`;
    return `${name}=${now.get(path) ?? (/^\d+$/.test(old.get(path) ?? '') ? 0 : 'none')}`;
  });
  return `${slot.title} has ${told.join(', ')}${visible.length > FIELDS_TOLD_MAX ? ' …' : ''}`;
}

/** Returns the values of an object by their paths. A condition is one value, under its type. */
function fieldsOf(object: KubeObject): Map<string, string> {
  const fields = new Map<string, string>();
  const add = (path: string, value: unknown): void => {
    if (UNTOLD.test(path)) return;
    if (typeof value !== 'object' || value === null) fields.set(path, String(value));
    else if (path === 'status.conditions')
      for (const { type, status } of value as { type: string; status: string }[]) fields.set(`${path}.${type}`, status);
    else if (isRecord(value) || Array.isArray(value))
      for (const [name, inner] of Object.entries(value)) add(path === '' ? name : `${path}.${name}`, inner);
  };
  add('', object);
  return fields;
}
