/** The settings of logs that people make (docs/metrics.md). Without them nothing is sent anywhere, and no port is opened. */
import { parse } from 'yaml';
import {
  isListOf,
  isShaped,
  isText,
  optional,
  requireFields,
  wrongField,
  type Check,
  type Fields,
} from '#src/base/shape.ts';
import {
  PASSWORD,
  revealed as withSecrets,
  SERVER,
  textOf,
  URL_FIELD,
  secretNamesIn,
  type Hidden,
} from '#src/telemetry/settings-object.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Log, Timer } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import type { PodFacts } from '#src/telemetry/pods.ts';
import type { PartOptions } from '#src/telemetry/telemetry.ts';
import type { SettingsAnswer } from '#src/telemetry/settings.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';

interface Common {
  name?: string;
  /** The namespaces whose lines are sent; without it, all. */
  namespaces?: string[];
  headers?: Record<string, Hidden>;
  /** PEM of what alone is trusted there; without it, the authorities of the machine. */
  ca?: Hidden;
}

export type SendSettings = Common &
  (
    | { elasticsearch: string; index?: string }
    | { loki: string }
    | { otlp: string }
    | { forward: string; sharedKey?: Hidden; tag?: string }
  );

export interface LogSettings {
  leaveOut?: string[];
  send?: SendSettings[];
  receive?: {
    forward?: { port?: number; sharedKey?: Hidden };
    otlp?: { port?: number; grpcPort?: number };
  };
}

const TEXT = isText(4096);
const isForward: Check = (value) => typeof value === 'string' && /^(tcp|tls):\/\/[^/:]+(:\d+)?$/.test(value);
const isPort: Check = (value) => Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536;
const isNameLike: Check = (value) => typeof value === 'string' && /^[\w.-]{1,100}$/.test(value);

const NAME_WANTED = 'letters, digits, dots and dashes';
const PORT: Fields[string] = [optional(isPort), 'a port, from 1 to 65535'];
const COMMON: Fields = {
  name: [optional(isNameLike), NAME_WANTED],
  namespaces: [optional(isListOf(TEXT, 1000)), 'a list of namespaces'],
  ...SERVER,
};
const SEND: Record<string, Fields> = {
  elasticsearch: {
    ...COMMON,
    elasticsearch: URL_FIELD,
    index: [optional(isNameLike), NAME_WANTED],
  },
  loki: { ...COMMON, loki: URL_FIELD },
  otlp: { ...COMMON, otlp: URL_FIELD },
  forward: {
    ...COMMON,
    forward: [isForward, 'tcp://HOST:PORT, or tls://HOST:PORT'],
    sharedKey: PASSWORD,
    tag: [optional(isNameLike), NAME_WANTED],
  },
};
const SEND_MAX = 10;
const TOP: Fields = {
  leaveOut: [optional(isListOf(TEXT, 50)), 'a list of at most 50 regular expressions'],
  send: [optional(isListOf(() => true, SEND_MAX)), `a list, of at most ${SEND_MAX} receivers`],
  receive: [optional(isShaped({})), 'a mapping with forward or otlp'],
};
const RECEIVE = {
  forward: { port: PORT, sharedKey: PASSWORD },
  otlp: { port: PORT, grpcPort: PORT },
};

/** Reads the settings. @throws Error that names the field, its value, and what it must be. */
export function parseLogSettings(text: string): LogSettings {
  const value = (parse(text) ?? {}) as LogSettings;
  requireFields('', value, TOP);
  const { send = [], receive = {} } = value;
  for (const [at, one] of send.entries()) {
    const kind = Object.keys(SEND).find((name) => isShaped({})(one) && Object.hasOwn(one, name));
    if (kind === undefined)
      throw wrongField(`send[${at}]`, one, `a mapping with one of ${Object.keys(SEND).join(', ')}`);
    requireFields(`send[${at}]`, one, SEND[kind]!);
  }
  const isMapping = optional(isShaped({}));
  requireFields('receive', receive, { forward: [isMapping, 'a mapping'], otlp: [isMapping, 'a mapping'] });
  for (const name of ['forward', 'otlp'] as const) requireFields(`receive.${name}`, receive[name] ?? {}, RECEIVE[name]);
  const names = send.map(nameOf);
  const twice = names.find((name, at) => names.indexOf(name) !== at);
  if (twice !== undefined)
    throw new Error(`'send' has two of the name '${twice}'; they must be of different names: add name to one`);
  return value;
}

/** The name by which a destination is known after restarts. */
export const nameOf = (send: SendSettings): string =>
  send.name ??
  Object.entries(send)
    .find(([key]) => Object.hasOwn(SEND, key))?.[1]
    ?.toString() ??
  '';

export type Secrets = Record<string, Record<string, string>>;

/** The value itself, or that of its Secret. @throws Error that names a missing Secret or key. */
export const revealed = (value: Hidden, secrets: Secrets): string =>
  textOf(withSecrets(value, (name, key) => secrets[name]?.[key]));

const LOOK_MS = 15_000;
/** The pause after a failure, such as those while the node starts. */
const FAILED_MS = 2000;
const ASK_MS_MAX = 5000;

/** Follows the settings of logs and traces. A mistake is reported once, and the settings before it stay in use. */
export function watchSettings(options: {
  askNode: PartOptions['askNode'];
  clock: Clock;
  log: Log;
  changed: (settings: LogSettings, secrets: Secrets) => void;
}): { stop(): void } {
  const { askNode, clock, log, changed } = options;
  let used = '';
  let told = '';
  let secretNames: string[] = [];
  let isStopped = false;
  let isAnswered = false;

  async function look(): Promise<void> {
    const ask = async (): Promise<SettingsAnswer> => {
      isAnswered = false;
      const answer = (await askNode(
        'logs.settings',
        { secrets: secretNames },
        { timeoutMs: ASK_MS_MAX },
      )) as SettingsAnswer;
      isAnswered = true;
      return answer;
    };
    let answer = await ask();
    const settings = parseLogSettings(answer.text);
    const names = secretNamesIn(settings);
    if (names.some((name) => !secretNames.includes(name))) {
      secretNames = names;
      answer = await ask();
    }
    told = '';
    const now = JSON.stringify(answer);
    if (now === used || isStopped) return;
    used = now;
    changed(settings, answer.secrets);
  }

  const loop = createLoop({
    ...{ clock, look, pauseMs: LOOK_MS, retryMs: FAILED_MS },
    failed(error) {
      const why = messageOf(error);
      const until = used === '' ? '; until it is right, no output is read' : '';
      // Without a leader nobody answers, which is no mistake in the settings, and has ever other words.
      const what = isAnswered ? why : 'no answer';
      if (what === told) log.debug('the settings of logs are asked for again', { why });
      else if (isAnswered) log.warn(`the settings of logs are not used${until}`, { why });
      else log.info('the settings of logs cannot be read yet', { why });
      told = what;
    },
    log,
    problem: {
      part: 'log-settings',
      effect: 'The log settings have no effect.',
      remedy: "Correct them with 'kubectl edit settings cluster'.",
      needsLeader: true,
    },
  });
  loop.start(0);
  return {
    stop() {
      isStopped = true;
      loop.stop();
    },
  };
}

// Keeps a port open as the settings ask for it: there is one server at a time, however quickly the settings change, and a port that another
// program holds is tried again.

/** The pause before a port is tried again. */
export const RETRY_MS = 5000;

export interface Listener<T> {
  /** Listens as `wanted` says from now on, or no longer without it. A server that already does so stays, with its connections. */
  use(wanted: T | undefined): void;
}

export function createListener<T extends { port: number }>(options: {
  clock: Clock;
  log: Log;
  /** The subject of the log's lines, such as 'spans'. */
  what: string;
  /** Opens the port. Faults: those of listening. */
  listen: (wanted: T) => Promise<{ close: () => void }>;
}): Listener<T> {
  const { clock, log, what, listen } = options;
  let wanted: T | undefined;
  let server: { close: () => void } | undefined;
  let retry: Timer | undefined;
  let isOpening = false;
  let hasWarned = false;
  const problem: ProblemKind = {
    part: 'telemetry-receiver',
    effect: `This node does not receive ${what}.`,
    remedy: 'Free the port, or name another one in the settings.',
    afterMs: 0,
  };

  async function open(): Promise<void> {
    retry = undefined;
    if (isOpening || wanted === undefined) return;
    isOpening = true;
    const asked = wanted;
    const { port } = asked;
    try {
      const opened = await listen(asked);
      // The settings may have changed in the meantime, and then nobody else would close this server.
      if (asked === wanted) server = opened;
      else opened.close();
      log.problems.ended(problem);
      if (server !== undefined) log.info(`${what} are received`, { port });
    } catch (error) {
      if (asked === wanted) {
        if (!hasWarned) log.warn(`${what} are not received; the port is tried again`, { port, why: messageOf(error) });
        hasWarned = true;
        log.problems.failed(problem, messageOf(error));
        retry = clock.after(RETRY_MS, () => void open());
      }
    }
    isOpening = false;
    if (asked !== wanted) void open();
  }

  return {
    use(next) {
      if (JSON.stringify(next) === JSON.stringify(wanted)) return;
      wanted = next;
      hasWarned = false;
      log.problems.ended(problem);
      retry?.cancel();
      server?.close();
      server = undefined;
      void open();
    },
  };
}

// Finds the Pod behind an address, on whatever node it runs.

/** The time that an answer is kept, since another Pod may get the address. */
const KEPT_MS = 10_000;

const KEPT_MAX = 10_000;

/** Creates the search. Every process that has this function's part answers the question. */
export function createPodAt(
  { askNode, askOthers, clock }: { askNode: PartOptions['askNode']; askOthers: PartOptions['askOthers']; clock: Clock },
  question: string,
): (ip: string) => Promise<PodFacts | undefined> {
  const known = new Map<string, { untilMs: number; pod: Promise<PodFacts | undefined> }>();
  const ask = async (ip: string): Promise<PodFacts | undefined> => {
    const own = (await askNode('logs.sender', { ip }, { timeoutMs: ASK_MS_MAX })) as PodFacts | null;
    if (own !== null) return own;
    const { answers } = await askOthers(question, { ip }, { timeoutMs: ASK_MS_MAX });
    return answers.map(({ answer }) => answer as PodFacts | null).find((pod) => pod !== null) ?? undefined;
  };
  return (ip) => {
    const found = known.get(ip);
    if (found !== undefined && found.untilMs > clock.monotonicMs()) return found.pod;
    if (known.size >= KEPT_MAX) known.clear();
    const pod = ask(ip);
    known.set(ip, { untilMs: clock.monotonicMs() + KEPT_MS, pod });
    pod.catch(() => known.delete(ip));
    return pod;
  };
}
