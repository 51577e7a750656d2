/** The configurations in which the controller runtime is simulated (`--world host`), and the steps of their runs. */
import {
  enumValidator,
  integerRangeValidator,
  listValidator,
  objectValidator,
  stringValidator,
} from '#src/base/validators.ts';
import { type SimCaseFileSchema, wholeNumberValidator } from '#src/search/case-fields.ts';

/** What a fair run does without being asked. A calm run takes the first of these that is possible. */
export const HOST_PROCESSES = ['depose', 'apply', 'answer', 'seeOwner', 'seePod', 'time'] as const;
export type HostProcess = (typeof HOST_PROCESSES)[number];

/** What the user and the faults may do. The user's steps concern the first owner. */
export const HOST_EVENTS = {
  grow: 'the user asks for one more Pod',
  shrink: 'the user asks for one Pod fewer',
  removePod: 'a Pod is removed',
  releasePod: 'a Pod loses its owner',
  deleteOwner: 'the owner is deleted',
  replaceOwner: 'the owner is deleted and created again',
  elect: 'the other node is elected',
  reelect: 'the leader is elected again',
  refuse: 'the first write of a request is refused',
  drop: 'a request is lost',
  timeOut: 'a request times out and stays in the log',
  failRead: 'the next read fails',
  expire: 'the watches expire',
  throw: 'the next plan throws',
} as const;
export type HostEvent = keyof typeof HOST_EVENTS;
export const HOST_EVENT_NAMES = Object.keys(HOST_EVENTS) as HostEvent[];

export type HostAction = HostProcess | HostEvent;

export interface HostStep {
  readonly do: HostAction;
}

/**
 * - `waits`: an owner's status changes after some time, without any event.
 * - `calls`: an owner needs two intents that write nothing, of which only the first asks to be planned again.
 * - `graceful`: a deleted Pod stays, with a deletionTimestamp.
 * - `slow`: a plan takes time, so that the queue uses up its share of a turn.
 */
export const HOST_TRAITS = ['waits', 'calls', 'graceful', 'slow'] as const;

export interface HostWorldSetup {
  readonly name: string;
  readonly owners: number;
  /** The Pods that each owner has at first, and those that it wants. */
  readonly pods: number;
  readonly replicas: number;
  readonly traits: readonly (typeof HOST_TRAITS)[number][];
  /** They happen in this order, each at any moment after the one before. */
  readonly events: readonly HostEvent[];
  /** How often the exhaustive search lets a process fall behind all others (schedules.ts). */
  readonly delays: number;
}

const ONE_POD = { owners: 1, pods: 0, replicas: 1, traits: [], events: [], delays: 1 } as const;

export const SMALL_HOST_SETUPS: readonly HostWorldSetup[] = (
  [
    { name: 'two new Pods', replicas: 2, delays: 3 },
    { name: 'two surplus Pods', pods: 2, replicas: 0, traits: ['graceful'], delays: 2 },
    { name: 'a surplus Pod that vanishes', pods: 2, events: ['removePod'] },
    { name: 'an edit', events: ['grow'], delays: 2 },
    { name: 'a released Pod', events: ['releasePod'] },
    { name: 'a surplus Pod that is released', pods: 2, replicas: 0, traits: ['graceful'], events: ['releasePod'] },
    { name: 'work without events', traits: ['waits', 'calls'], events: ['reelect'] },
    { name: 'a deleted owner', traits: ['waits'], events: ['deleteOwner'] },
    { name: 'a replaced owner', events: ['replaceOwner'] },
    { name: 'a shared request', owners: 2, events: ['refuse'] },
    { name: 'a partly refused intent', replicas: 2, events: ['refuse', 'refuse'] },
    { name: 'a lost request', events: ['drop'] },
    { name: 'a lost answer', replicas: 2, events: ['timeOut'], delays: 2 },
    { name: 'a refused retry', events: ['timeOut', 'refuse'] },
    { name: 'two lost answers', events: ['timeOut', 'timeOut'] },
    { name: 'a retry that cannot read', events: ['timeOut', 'failRead'] },
    { name: 'a new leader', events: ['elect'], delays: 2 },
    { name: 'a new term', events: ['reelect'], delays: 2 },
    { name: 'a leader that returns', events: ['elect', 'elect'] },
    { name: 'a new list', events: ['expire'] },
    { name: 'a plan that throws', events: ['throw'] },
    { name: 'more owners than workers', owners: 140, replicas: 2, delays: 0 },
    { name: 'more work than fits a turn', owners: 4, traits: ['slow'] },
  ] satisfies (Partial<HostWorldSetup> & { name: string })[]
).map((setup) => ({ ...ONE_POD, ...setup }));

export function describeHostSetup({ name, events, delays }: HostWorldSetup): string {
  const happening = events.map((event) => HOST_EVENTS[event]).join(', then ');
  const bound = delays === 0 ? '' : `, with up to ${delays} ${delays === 1 ? 'delay' : 'delays'}`;
  return `${name}${bound}${happening && `; at any moment ${happening}`}`;
}

export const HOST_SIM_CASE_SCHEMA: SimCaseFileSchema = {
  setup: objectValidator({
    name: stringValidator,
    owners: integerRangeValidator(1, 1000),
    pods: integerRangeValidator(0, 10),
    replicas: integerRangeValidator(0, 10),
    traits: listValidator(enumValidator(HOST_TRAITS)),
    events: listValidator(enumValidator(HOST_EVENT_NAMES)),
    delays: wholeNumberValidator,
  }),
  step: () => objectValidator({ do: enumValidator([...HOST_PROCESSES, ...HOST_EVENT_NAMES]) }),
};
