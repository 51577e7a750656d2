/** `kontiki lab try`: writes an experiment on the crash states of an image, which `lab run` then plays. */
import { readFileSync } from 'node:fs';
import { Document, parseDocument } from 'yaml';
import {
  programNameOf,
  READY_CLIENT_NAMES,
  READY_CLIENTS,
  type ReadyClient,
  readyClientOf,
} from '#src/lab/application/ready-clients.ts';
import {
  formatStarterExperiment,
  formatStarterManifest,
  type ImageTrial,
  STARTER_MANIFEST_FILE,
} from '#src/lab/application/starter.ts';
import { refuseIdleFlags } from '../run-flags.ts';
import {
  type ParsedFlags,
  readChoiceFlag,
  readFlags,
  readIntegerFlag,
  readRepeatedFlag,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { VERDICT_FLAGS } from '../verdict-writer.ts';
import { TRIAL_FILE, writeTrialFolder, type WrittenTrial } from './trial-folder.ts';

const CLIENTS = new URL('../../../../cluster-config/experiments/clients/', import.meta.url);

export const LAB_TRY_FLAGS = {
  client: {
    type: 'string',
    value: 'NAME',
    choices: READY_CLIENT_NAMES,
    meaning: 'the ready-made client; by default the name of the image tells',
  },
  set: { type: 'string', value: 'NAME=VALUE', isList: true, meaning: 'a value of that client, such as PASSWORD' },
  port: { type: 'string', value: 'PORT', meaning: 'the port of the program, if it is not the usual one' },
  write: { type: 'string', value: 'COMMAND', meaning: 'your own client: a shell command that stores the number $N' },
  read: { type: 'string', value: 'COMMAND', meaning: 'your own client: a shell command that prints all numbers' },
  'client-image': { type: 'string', value: 'IMAGE', meaning: 'run the client in this image' },
  env: { type: 'string', short: 'e', value: 'NAME=VALUE', isList: true, meaning: 'a variable of the program' },
  entrypoint: { type: 'string', value: 'PROGRAM', meaning: 'replace the entry point of the image' },
  'copy-folder': { type: 'boolean', meaning: 'begin with the files and the owner that FOLDER has in the image' },
  writes: { type: 'string', value: 'COUNT', default: '3', meaning: 'the writes to record' },
  states: { type: 'string', value: 'COUNT', default: '10', meaning: 'the most states to try of each recording' },
  'first-start': { type: 'boolean', meaning: 'also cut the power before the first acknowledged write' },
  'fail-fast': { type: 'boolean', meaning: 'stop at the first finding' },
  into: { type: 'string', value: 'DIR', meaning: 'the folder for the experiment; by default try-NAME' },
  'dry-run': { type: 'boolean', meaning: 'only try the client, and count the states' },
  ...VERDICT_FLAGS,
} as const;

/** @throws UsageError. */
export async function writeImageTrial(words: string[]): Promise<WrittenTrial> {
  const end = words.includes('--') ? words.indexOf('--') : words.length;
  const flags = readFlags(words.slice(0, end), LAB_TRY_FLAGS, 'any');
  const trial = readImageTrial(flags, words.slice(end + 1));
  const files = new Map([
    [TRIAL_FILE, formatStarterExperiment(trial)],
    [STARTER_MANIFEST_FILE, formatStarterManifest(trial)],
  ]);
  return writeTrialFolder(flags, programNameOf(trial.image), () => files);
}

function readImageTrial(flags: ParsedFlags, args: string[]): ImageTrial {
  const [image, dataFolder, surplus] = flags.positionals;
  if (image === undefined || dataFolder === undefined)
    throw new UsageError(
      'an image and its data folder must be given, as in lab try postgres:16 /var/lib/postgresql/data; or manifests and a URL, as in lab try site.yaml http://web/',
    );
  if (surplus !== undefined) throw new UsageError(`'${surplus}' is not expected; put the program's arguments after --`);
  if (!/^\w[\w.:/@-]*$/.test(image)) throw new UsageError(`the image is '${image}'; it must be a name such as redis:7`);
  if (!/^\/[^/:][^:]*$/.test(dataFolder))
    throw new UsageError(`the data folder is '${dataFolder}'; it must be a folder in the container, such as /data`);
  const isOwn = 'write' in flags.values || 'read' in flags.values;
  return {
    image,
    dataFolder,
    copiesFolder: 'copy-folder' in flags.values,
    args,
    entrypoint: readTextFlag(flags, 'entrypoint', '') || undefined,
    ...(isOwn ? readOwnClient(flags) : readReadyClient(flags, { image, dataFolder })),
    crashStates: {
      writes: readIntegerFlag(flags, 'writes', 0, { min: 1, max: 10_000 }),
      states: readIntegerFlag(flags, 'states', 0, { min: 2, max: 100_000 }),
      // The installation of a database has thousands of states, which would take all of a small sample.
      firstStart: 'first-start' in flags.values ? 'try' : 'skip',
    },
  };
}

type TrialClient = Pick<ImageTrial, 'client' | 'port' | 'env'>;

function readOwnClient(flags: ParsedFlags): TrialClient {
  const { write, read, 'client-image': image } = flags.values;
  if (write === undefined || read === undefined) throw new UsageError('--write and --read go together; give both');
  refuseIdleFlags(flags, ['client', 'set'], 'is for a ready-made client; leave it out, or --write and --read');
  if (image === undefined)
    refuseIdleFlags(flags, ['port'], "needs --client-image; without that, the commands run in the program's container");
  else if (!('port' in flags.values))
    throw new UsageError("--client-image needs --port, at which your commands reach the host 'app'");
  return {
    client: new Document({ client: { image, write, read } }),
    port: image === undefined ? undefined : readPort(flags, 0),
    env: readAssignments(flags, 'env'),
  };
}

function readReadyClient(
  flags: ParsedFlags,
  { image, dataFolder }: Pick<ImageTrial, 'image' | 'dataFolder'>,
): TrialClient {
  const usual = readyClientOf(image);
  const name = 'client' in flags.values ? readChoiceFlag(flags, 'client', 'http', READY_CLIENT_NAMES) : usual;
  if (name === undefined)
    throw new UsageError(
      `no client is known for ${image}; add --client with one of ${READY_CLIENT_NAMES.join(', ')}, or --write and --read`,
    );
  const { isInServerImage, valuesFromEnv, passwordEnv, formerFolder }: ReadyClient = READY_CLIENTS[name];
  const client = parseDocument(readFileSync(new URL(`${name}.yaml`, CLIENTS), 'utf8'));
  const { values: defaults } = client.toJS() as { values: Record<string, unknown> };
  const settable = Object.keys(defaults).filter((key) => key !== 'HOST' && key !== 'PORT');
  const env = readAssignments(flags, 'env');
  const set = readAssignments(flags, 'set');
  for (const key of Object.keys(set))
    if (!settable.includes(key))
      throw new UsageError(`--set names ${key}; the client ${name} takes ${settable.join(', ')}, and --port`);
  for (const key of settable) {
    const value = set[key] ?? valuesFromEnv[key]?.map((variable) => env[variable]).find((one) => one !== undefined);
    if (value !== undefined) client.setIn(['values', key], value);
  }
  if (passwordEnv !== undefined) env[passwordEnv] ??= String(client.getIn(['values', 'PASSWORD']));
  if (formerFolder?.path === dataFolder.replace(/\/$/, '')) env[formerFolder.env] ??= formerFolder.path;
  const clientImage = readTextFlag(flags, 'client-image', name === usual && isInServerImage ? image : '');
  if (clientImage !== '') client.setIn(['client', 'image'], clientImage);
  const port = readPort(flags, Number(defaults['PORT']));
  client.setIn(['values', 'PORT'], port);
  return { client, port, env };
}

const readPort = (flags: ParsedFlags, usual: number): number =>
  readIntegerFlag(flags, 'port', usual, { min: 1, max: 65_535 });

function readAssignments(flags: ParsedFlags, flag: string): Record<string, string> {
  return Object.fromEntries(
    (readRepeatedFlag(flags, flag) ?? []).map((text) => {
      const [, name, value = ''] = /^([\w.-]+)=(.*)$/s.exec(text) ?? [];
      if (name === undefined) throw new UsageError(`--${flag} is '${text}'; it must be NAME=VALUE`);
      return [name, value];
    }),
  );
}
