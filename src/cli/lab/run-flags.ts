/** The flags of `lab run` for each kind of experiment; those for applications are in application/flags.ts. */
import { APPLICATION_RUN_FLAGS } from './application/flags.ts';
import { VERDICT_FLAGS } from './verdict-writer.ts';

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
  ...VERDICT_FLAGS,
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
  findings: { type: 'string', value: 'DIR', default: 'findings', meaning: 'the folder for findings' },
  json: { type: 'string', value: 'FILE', meaning: 'write the verdicts (- for stdout)' },
  junit: APPLICATION_RUN_FLAGS.junit,
  data: { ...MEASUREMENT_FLAGS.data, meaning: "for a controller that is a program: the cluster's data directory" },
  port: { type: 'string', value: 'PORT', meaning: "for a controller that is a program: the cluster's first port" },
  quiet: MEASUREMENT_FLAGS.quiet,
} as const;
