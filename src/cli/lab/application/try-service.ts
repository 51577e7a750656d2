/** `kontiki lab try MANIFESTS URL`: writes an experiment with visitors and the usual faults, which `lab run` then plays. */
import { existsSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import { stringify } from 'yaml';
import { isProgramExecutable } from '#src/drivers/process/files.ts';
import { isHttpUrl, VISITOR_DEFAULTS, VISITOR_RATE_MAX } from '#src/lab/application/service/service.ts';
import { experimentPath } from '#src/lab/real/file.ts';
import {
  type ParsedFlags,
  quoteShellWord,
  readFlags,
  readIntegerFlag,
  readRepeatedFlag,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { refuseIdleFlags } from '../run-flags.ts';
import { VERDICT_FLAGS } from '../verdict-writer.ts';
import { NO_FIXES_FLAG } from './flags.ts';
import { readChaosMeshFiles, refuseForeignInputs } from './foreign-inputs.ts';
import { TRIAL_FILE, writeTrialFolder, type WrittenTrial } from './trial-folder.ts';

export const LAB_TRY_SERVICE_FLAGS = {
  rate: {
    type: 'string',
    value: 'COUNT',
    meaning: `the requests a second; by default ${VISITOR_DEFAULTS.rate}, or fewer if the service does not keep up`,
  },
  success: {
    type: 'string',
    value: 'SHARE',
    meaning: `the share of requests that must succeed in each fault; by default ${VISITOR_DEFAULTS.successPercent}%, except in accidents`,
  },
  latency: { type: 'string', value: 'TIME', meaning: 'the limit for the 99th percentile in each fault, such as 300ms' },
  values: { type: 'string', value: 'FILE', isList: true, meaning: 'the values of a chart' },
  set: { type: 'string', value: 'NAME=VALUE', isList: true, meaning: 'one value of a chart' },
  release: {
    type: 'string',
    value: 'NAME',
    meaning: "the name of a chart's release; by default that of its folder or archive",
  },
  patch: { type: 'string', value: 'FILE', meaning: 'apply these fixes after the installation' },
  'no-fixes': NO_FIXES_FLAG,
  into: { type: 'string', value: 'DIR', meaning: 'the folder for the experiment; by default try-NAME' },
  'dry-run': { type: 'boolean', meaning: 'only measure the baseline, and list the faults' },
  ...VERDICT_FLAGS,
} as const;

/** Tells this form from `lab try IMAGE FOLDER`, also if the URL is missing or has no scheme. */
export const isServiceTrial = (positionals: readonly string[]): boolean =>
  positionals.some((word) => /^[a-z]+:\/\//.test(word)) ||
  (existsSync(positionals[0] ?? '') && positionals[1]?.startsWith('/') !== true);

/** @throws UsageError. */
export function writeServiceTrial(words: string[]): Promise<WrittenTrial> {
  const flags = readFlags(words, LAB_TRY_SERVICE_FLAGS, 'any');
  refuseForeignInputs(flags.positionals);
  const [url, ...moreUrls] = flags.positionals.filter(isHttpUrl);
  const sources = flags.positionals.filter((word) => word !== url).map(experimentPath);
  if (url === undefined || moreUrls.length > 0 || sources.length === 0)
    throw new UsageError('manifests or a chart, and one URL must be given, as in lab try site.yaml http://web:8080/');
  const patch = readTextFlag(flags, 'patch', '');
  for (const path of [...sources, ...(readRepeatedFlag(flags, 'values') ?? []), ...(patch === '' ? [] : [patch])])
    if (!existsSync(path))
      throw new UsageError(`${path} does not exist; name a file, a folder, or a chart on this machine`);
  const name = new URL(url).hostname.split('.')[0]!;
  const visitors = {
    url,
    ...('rate' in flags.values && { rate: readIntegerFlag(flags, 'rate', 0, { min: 1, max: VISITOR_RATE_MAX }) }),
  };
  const expect = readGoalFlags(flags);
  const { faults, notes, others } = readChaosMeshFiles(sources);
  if (others.length === 0) throw new UsageError('these files have only faults; also give the manifests or the chart');
  for (const note of notes) console.error(`! ${note}`);
  return writeTrialFolder(flags, name, (folder) => {
    const application = applicationOf(others, flags, folder);
    const question = `What do ${faults ? 'these' : 'the usual'} faults cost the visitors of ${url}?`;
    const text = [
      '# docs/service-experiments.md explains the fields.',
      stringify({ name, question, application, visitors, faults, expect }, { lineWidth: 0 }),
      ...notes.map((note) => `# ${note}`),
      ...(faults
        ? []
        : ["# Without 'faults', each workload gets the usual ones. --dry-run prints them as lines for this file."]),
      '# To let CI pass with a weakness that you know of, name its cause:',
      '# accept: [failed requests after kill *]\n',
    ];
    return new Map([[TRIAL_FILE, text.join('\n')]]);
  });
}

function readGoalFlags(flags: ParsedFlags): object | undefined {
  const success = readTextFlag(flags, 'success', '');
  if (!/^((100|\d\d?(\.\d+)?)%)?$/.test(success))
    throw new UsageError(`--success is '${success}'; it must be a share from 0% to 100%, such as 99.5%`);
  const latency = readTextFlag(flags, 'latency', '');
  if (!/^(\d+(\.\d+)?m?s)?$/.test(latency))
    throw new UsageError(`--latency is '${latency}'; it must be a time with its unit, such as 300ms`);
  if (success + latency === '') return undefined;
  return { ...(success !== '' && { success }), ...(latency !== '' && { latency: { p99: latency } }) };
}

function applicationOf(sources: readonly string[], flags: ParsedFlags, folder: string): object {
  const near = (path: string): string => relative(folder, path).replace(/^(?!\.\.)/, './');
  const { manifests = [], chart = [], kustomization = [] } = Object.groupBy(sources, sourceKindOf);
  if (chart.length > 1)
    throw new UsageError(`${chart.join(' and ')} are charts; name one, and add the others to 'install' in its file`);
  if (chart.length === 0) refuseIdleFlags(flags, ['values', 'set', 'release'], 'is for a chart; leave it out');
  else if (!isProgramExecutable('helm', { cwd: '.', env: { PATH: process.env['PATH'] ?? '' } }))
    throw new UsageError(`${chart[0]} is a chart; install helm, or put it on the PATH`);
  const values = [
    ...(readRepeatedFlag(flags, 'values') ?? []).flatMap((path) => ['--values', near(path)]),
    ...(readRepeatedFlag(flags, 'set') ?? []).flatMap((value) => ['--set', value]),
  ];
  const commands = [
    ...kustomization.map((path) => ['kubectl', 'apply', '-k', near(path)]),
    ...chart.map((path) => [
      'helm',
      'install',
      readTextFlag(flags, 'release', releaseNameOf(path)),
      near(path),
      ...values,
    ]),
  ];
  return {
    ...(manifests.length > 0 && { apply: manifests.map(near) }),
    ...(commands.length > 0 && { install: commands.map((words) => words.map(quoteShellWord).join(' ')).join(' && ') }),
    ...('patch' in flags.values && { patch: near(readTextFlag(flags, 'patch', '')) }),
  };
}

/** A chart names its Service after the release, so `./shop` answers at `http://shop/`. */
const releaseNameOf = (chart: string): string =>
  basename(resolve(chart))
    .replace(/(-v?\d+\.\d.*)?\.tgz$/, '')
    .toLowerCase()
    .match(/[a-z\d]+/g)
    ?.join('-') ?? 'app';

function sourceKindOf(path: string): 'chart' | 'kustomization' | 'manifests' {
  if (path.endsWith('.tgz') || existsSync(join(path, 'Chart.yaml'))) return 'chart';
  return ['yaml', 'yml'].some((end) => existsSync(join(path, `kustomization.${end}`))) ? 'kustomization' : 'manifests';
}
