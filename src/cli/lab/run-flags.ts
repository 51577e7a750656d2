/** The flags of `lab run` for each kind of experiment; those for applications are in application/flags.ts. */
import { STORY_TARGETS } from '#src/lab/story/engines.ts';
import { type ParsedFlags, UsageError } from '../usage.ts';
import { APPLICATION_RUN_FLAGS } from './application/flags.ts';
import { VERDICT_FLAGS } from './verdict-writer.ts';
import { SPREAD_FLAGS } from './spread/flags.ts';

export const LAB_DATA_FLAG = {
  type: 'string',
  value: 'DIR',
  default: '.kontiki-lab',
  meaning: "the data directory of the experiment's cluster",
} as const;

export const MEASUREMENT_FLAGS = {
  seed: { type: 'string', value: 'N', meaning: 'the first seed, instead of the file’s' },
  seeds: { type: 'string', value: 'COUNT', meaning: 'the number of seeds, instead of the file’s' },
  workers: { type: 'string', value: 'COUNT', meaning: 'how many runs are played side by side (default: one per core)' },
  precision: {
    type: 'string',
    value: 'PERCENT',
    meaning: 'stop when the first measure’s differences are known to this percentage of its mean',
  },
  csv: { type: 'string', value: 'FILE', meaning: 'one row per run (- for stdout)' },
  samples: { type: 'string', value: 'FILE', meaning: 'one row per value (- for stdout)' },
  figures: { type: 'string', value: 'DIR', meaning: 'each figure as SVG and PDF, for a paper' },
  font: {
    type: 'string',
    value: 'FILE',
    meaning: 'the TrueType font that the PDF figures embed (default: one of this machine)',
  },
  target: {
    type: 'string',
    value: 'TARGET',
    default: 'simulator',
    choices: ['simulator', 'local'],
    meaning: 'simulator, or local: real processes of this machine',
  },
  data: { ...LAB_DATA_FLAG, meaning: "with --target local: the cluster's data directory" },
  port: {
    type: 'string',
    value: 'PORT',
    default: '18443',
    meaning: "with --target local: the cluster's first port",
  },
  history: {
    type: 'string',
    value: 'DIR',
    meaning: 'with --target local: add clients, and write what they see for the outside judge',
  },
  ...SPREAD_FLAGS,
  ...VERDICT_FLAGS,
} as const;

const SECONDS_FLAG = {
  type: 'string',
  value: 'S',
  default: '60',
  meaning: 'processor time for the search of each story; if given, the search uses it for more deviations',
} as const;

const DETAILS_FLAG = { type: 'boolean', meaning: 'always list the checks, excuses and models' } as const;

const DEVIATIONS_FLAG = {
  type: 'string',
  value: 'COUNT',
  meaning: 'search exactly the runs with up to this many deviations from the calm run',
} as const;

export const CONTROLLER_FLAGS = {
  variant: APPLICATION_RUN_FLAGS.variant,
  seed: MEASUREMENT_FLAGS.seed,
  seeds: MEASUREMENT_FLAGS.seeds,
  workers: MEASUREMENT_FLAGS.workers,
  minutes: {
    type: 'string',
    value: 'MINUTES',
    meaning: 'play the most promising places first, and begin none after this time',
  },
  data: { ...MEASUREMENT_FLAGS.data, meaning: "for a controller that is a program: the cluster's data directory" },
  port: { type: 'string', value: 'PORT', meaning: "for a controller that is a program: the cluster's first port" },
  target: {
    type: 'string',
    value: 'TARGET',
    choices: ['exhaustive', 'local'],
    meaning: "exhaustive: every order of steps; local: a real cluster (default with 'reconcile': whole runs first)",
  },
  accept: { type: 'boolean', meaning: "with 'reconcile': write the causes of all findings into the file's 'accept'" },
  seconds: SECONDS_FLAG,
  deviations: DEVIATIONS_FLAG,
  details: DETAILS_FLAG,
  ...VERDICT_FLAGS,
} as const;

export const STORY_FLAGS = {
  target: {
    type: 'string',
    value: 'TARGET',
    choices: STORY_TARGETS,
    meaning:
      'exhaustive: every order of steps; simulator: whole nodes; local: real processes (default: whole runs first)',
  },
  seconds: SECONDS_FLAG,
  deviations: DEVIATIONS_FLAG,
  details: DETAILS_FLAG,
  sample: { type: 'boolean', meaning: 'search random orders of steps instead' },
  seed: { type: 'string', value: 'N', default: '1', meaning: 'the seed of a sample, or of the first run on nodes' },
  seeds: { type: 'string', value: 'COUNT', meaning: 'the number of runs on nodes (default: 10 simulated, 3 real)' },
  workers: {
    type: 'string',
    value: 'COUNT',
    meaning: 'how many stories are searched side by side (default: one per core)',
  },
  data: MEASUREMENT_FLAGS.data,
  port: MEASUREMENT_FLAGS.port,
  ...VERDICT_FLAGS,
} as const;

export const REPLAY_FLAGS = {
  target: {
    type: 'string',
    value: 'TARGET',
    choices: ['simulator', 'local'],
    meaning: 'try the finding of a story or a measurement on simulated nodes, or on real processes',
  },
  rules: { type: 'string', value: 'FILE', meaning: 'for a finding of sim --search: try these rules instead' },
  core: { type: 'string', value: 'CORE', meaning: 'for a finding of sim --search: try this core instead' },
  hold: { type: 'boolean', meaning: 'for a crash state: start the Pod on it, and leave it to you until Ctrl-C' },
  seeds: STORY_FLAGS.seeds,
  workers: MEASUREMENT_FLAGS.workers,
  data: MEASUREMENT_FLAGS.data,
  port: MEASUREMENT_FLAGS.port,
  ...VERDICT_FLAGS,
} as const;

/** Refuses the named flags, which would have no effect. @throws UsageError. */
export function refuseIdleFlags({ values }: ParsedFlags, names: readonly string[], why: string): void {
  const name = names.find((one) => values[one] !== undefined);
  if (name !== undefined) throw new UsageError(`--${name} ${why}`);
}

/** Warns of the named flags, which have no effect. Releases have accepted them, so scripts may have them. */
export function warnOfIdleFlags({ values }: ParsedFlags, names: readonly string[], why: string): void {
  for (const name of names) if (values[name] !== undefined) console.error(`! --${name} has no effect: it ${why}`);
}

/** Refuses all flags but those that are `taken`. */
export function refuseOtherFlags(flags: ParsedFlags, taken: readonly string[], subject: string): void {
  const others = Object.keys(flags.values).filter((name) => !taken.includes(name));
  refuseIdleFlags(flags, others, `is not for ${subject}; leave it out`);
}
