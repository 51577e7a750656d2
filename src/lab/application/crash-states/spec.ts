/** The field `crashStates` of an experiment on an application. Pure. */
import { JOURNAL_COMMITS, type JournalCommits } from '#src/base/crash-states.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { parseFaultRequest } from '#src/base/fault-request.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import { parsePodTarget, POD_TARGET_FORMS } from '#src/base/fault-targets.ts';
import type { YamlField } from '../../fields.ts';

export const DISK_DAMAGE_KINDS = ['torn-sector', 'flipped-bit', 'failed-sync'] as const;
export type DiskDamageKind = (typeof DISK_DAMAGE_KINDS)[number];

export const CRASH_CLUSTERS_MAX = 16;

export interface CrashStatesSpec {
  /** `pod/NAME` or a label selector. */
  target: string;
  namespace: string;
  /** The container of the target in which the client's commands run, for a database that is a library. */
  container: string | undefined;
  /** The runs to record, each with its number of acknowledged writes. */
  records: { commits: JournalCommits; writes: number }[];
  /** Otherwise a short record goes on to the last write that did something new in an earlier one. */
  areWritesGiven: boolean;
  /** Leaves out the states before the first acknowledged write, and syncs all that is written until then. */
  skipsFirstStart: boolean;
  /** The most clusters that try states at once. Undefined leaves that to the machine and the application. */
  clusters: number | undefined;
  /** The most states to try, of each record and of each kind of damage. */
  statesMax: number;
  damage: DiskDamageKind[];
}

export function readCrashStatesSpec(
  field: YamlField,
  client: { model: string; count: number },
): CrashStatesSpec | undefined {
  if (!field.isGiven) return undefined;
  if (client.model !== 'set') field.refuse('needs a client that adds each number to the others, and not a register');
  const fields = field.fields([
    'target',
    'namespace',
    'container',
    'writes',
    'commits',
    'states',
    'damage',
    'firstStart',
    'clusters',
  ]);
  const { container, writes, states, damage, firstStart, clusters } = fields;
  const givenWrites = writes.isGiven ? writes.number(1, { min: 1, max: 10_000, whole: true }) : undefined;
  const target = fields.target.text('');
  const namespace = fields.namespace.text('default');
  try {
    if (target === '') fields.target.fail('is missing; it must be pod/NAME, or a label selector such as app=db');
    else if (parsePodTarget(target) === undefined) fields.target.fail(`is "${target}"; it must be ${POD_TARGET_FORMS}`);
    else parseFaultRequest({ kind: 'power', target, namespace });
  } catch (error) {
    if (!isKontikiError(error) || !(error.cause instanceof InvalidFieldError)) throw error;
    fields[error.cause.field as 'target' | 'namespace'].fail(error.cause.detail);
  }
  const skipsFirstStart = firstStart.choice(['try', 'skip'], 'try') === 'skip';
  // The write that ends a skipped first start is synced with it. Alone, it would let any program pass.
  const writesMin = skipsFirstStart ? 2 : 1;
  return {
    target,
    namespace,
    container: container.isGiven ? container.text('') : undefined,
    records: readCommits(fields.commits).map((commits) => ({
      commits,
      writes: Math.max(writesMin, givenWrites ?? defaultWritesOf(commits, client.count)),
    })),
    areWritesGiven: writes.isGiven,
    skipsFirstStart,
    clusters: clusters.isGiven ? clusters.number(1, { min: 1, max: CRASH_CLUSTERS_MAX, whole: true }) : undefined,
    statesMax: states.number(300, { min: 2, max: 100_000, whole: true }),
    damage: [...new Set(damage.items().map((item) => item.choice(DISK_DAMAGE_KINDS, 'flipped-bit')))],
  };
}

/** `both` is from the time when there were two. */
function readCommits(field: YamlField): JournalCommits[] {
  const named = field.items().map((item) => item.choice([...JOURNAL_COMMITS, 'both', 'all'], 'all'));
  if (field.isGiven && named.length === 0)
    field.fail(`is empty; name some of ${JOURNAL_COMMITS.join(', ')}, or leave it out`);
  if (named.includes('both')) named.push('late', 'early');
  return JOURNAL_COMMITS.filter((one) => !field.isGiven || named.includes('all') || named.includes(one));
}

/** The shortest record has the first write, and two of each client. A write has several times the states in the last two. */
function defaultWritesOf(commits: JournalCommits, clients: number): number {
  return Math.max(1 + 2 * clients, commits === 'late' || commits === 'early' ? 10 : 0);
}
