/**
 * Sends the previous version of each changed object to this node's telemetry process (src/telemetry/objects/). Writes
 * are not slowed down: every few seconds the changes are read from the store's own history, and of several changes to
 * an object only the first is sent. After a restart the recorder resumes where it stopped. If the store has compacted
 * changes that were not sent, this node's object history starts over, and other nodes then have a longer history.
 */
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import { type StoredValue, storedValueByteLength, type StoreEvent } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { decodeStoredObject } from '#src/server/registry/bytes.ts';
import { isEncryptedValue } from '#src/server/registry/encryption/encrypted-value.ts';
import { scanManagedFieldsRange } from '#src/server/registry/reads/skim-metadata.ts';
import type {
  ObjectChangesRequest,
  ObjectHistoryRange,
  PreviousObjectVersion,
} from '#src/telemetry/object-requests.ts';

const EVERY_MS = 5_000;
/** How often the recorder reports that nothing has changed. An idle cluster only renews Leases. */
const CALM_MS = 30_000;
/** The shorter interval at which a busy store's history is read, because such a store compacts its history sooner. */
const BUSY_EVERY_MS = 1_000;
const BUSY_CHANGES = 2_000;
/** Yields to other work after this many bytes of objects. */
const SLICE_BYTES = 256 * 1024;
/**
 * The size limit of one message, and of all messages of one recording pass. Beyond it, only the fact that an object
 * changed is sent.
 */
const MESSAGE_CHARS_MAX = 1024 * 1024;
const ROUND_CHARS_MAX = 16 * 1024 * 1024;
const QUEUE_BYTES_MAX = 8 * 1024 * 1024;
const ASK_MS_MAX = 10_000;
const ALL = { from: '/registry/', to: '/registry0' };

/** Events, Leases and Endpoints are not recorded: they change constantly and are not state that users manage. */
const NOT_KEPT =
  /^\/registry\/(?:core\/events|events\.k8s\.io\/events|coordination\.k8s\.io\/leases|core\/endpoints)\//;
const SECRETS = '/registry/core/secrets/';
/** Heartbeat and probe timestamps, which nodes update regularly even when nothing has changed. */
const HEARTBEATS = /"last(?:Heartbeat|Probe)Time":"[^"]*",?/g;

export interface ObjectHistoryRecorder {
  start(): void;
  stop(): void;
  /** Immediately sends all changes up to now. */
  record(): Promise<void>;
}

export interface HistoryRecorderOptions {
  clock: Clock;
  log: Log;
  /** A view of the store that decrypts encrypted values. */
  view: () => StoreView;
  /** The revisions of the last minutes with their monotonic times, the oldest first. */
  moments: () => readonly { atMs: number; revision: number }[];
  ask: (question: string, body: unknown, options: { timeoutMs: number }) => Promise<unknown>;
}

interface Change {
  revision: number;
  before: StoredValue | undefined;
  /** The new value; undefined if the object was deleted. */
  after: StoredValue | undefined;
}

export function createHistoryRecorder({
  clock,
  log,
  view,
  moments,
  ask,
}: HistoryRecorderOptions): ObjectHistoryRecorder {
  /** The recording pass in progress. A caller that arrives during it waits for the next pass. */
  let running: Promise<number> | undefined;
  /** The revision up to which all changes have been sent; undefined until the telemetry process has been queried. */
  let known: number | undefined;
  let reportedMs = -Infinity;

  const send = (question: string, body: unknown): Promise<unknown> => ask(question, body, { timeoutMs: ASK_MS_MAX });

  /** Returns the revision up to which all changes have been sent, restarting the history if necessary. */
  async function sentRevision(): Promise<number> {
    const { revision, compactedRevision } = view();
    if (known !== undefined && known >= compactedRevision && known <= revision) return known;
    const reach = (await send('objects.reach', null)) as ObjectHistoryRange | null;
    if (reach !== null && reach.revision >= compactedRevision && reach.revision <= revision) return reach.revision;
    if (reach !== null) log.info('the object history has a gap: some changes were compacted before they were recorded');
    await send('objects.begin', { sinceMs: clock.wallMs(), revision } satisfies ObjectHistoryRange);
    return revision;
  }

  async function round(): Promise<number> {
    const from = (known = await sentRevision());
    const { revision: until } = view();
    if (until === from) return 0;
    const slices = new TimeSlicer(clock, SLICE_BYTES);
    const changes = await changesIn(view(), { from, until }, slices);
    const timeOf = timesOf(moments(), clock);
    let message: ObjectChangesRequest['changes'] = [];
    let chars = 0;
    let allChars = 0;
    for (const [key, change] of changes) {
      const was = wasOf(key, change, allChars < ROUND_CHARS_MAX);
      if (slices.isOver(change.before === undefined ? 0 : storedValueByteLength(change.before))) await slices.next();
      if (was === undefined) continue;
      const length = was.text?.length ?? 0;
      [chars, allChars] = [chars + length, allChars + length];
      message.push({ revision: change.revision, atMs: timeOf(change.revision), key, was });
      if (chars < MESSAGE_CHARS_MAX) continue;
      await send('objects.add', { changes: message } satisfies ObjectChangesRequest);
      [message, chars] = [[], 0];
    }
    if (changes.size > 0 || clock.monotonicMs() - reportedMs >= CALM_MS) {
      const through = { revision: until, atMs: clock.wallMs() };
      await send('objects.add', { changes: message, through } satisfies ObjectChangesRequest);
      reportedMs = clock.monotonicMs();
    }
    known = until;
    return changes.size;
  }

  async function again(): Promise<number> {
    await running?.catch(() => undefined);
    running ??= round()
      .catch((error: unknown) => {
        // The telemetry process may have restarted its history.
        known = undefined;
        throw error;
      })
      .finally(() => (running = undefined));
    return await running;
  }

  const loop = createLoop({
    clock,
    run: async () => ((await again()) >= BUSY_CHANGES ? BUSY_EVERY_MS : EVERY_MS),
    pauseMs: EVERY_MS,
    failed: (error) => log.debug('failed to record object changes; retrying', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'object-history',
      effect: 'Changes of objects are not recorded.',
      afterMs: 30_000,
    },
  });

  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
    record: async () => void (await again()),
  };
}

/**
 * The changes after revision `from` up to `until`, with the first and the last state of each object.
 * @throws STORE_COMPACTED.
 */
async function changesIn(
  view: StoreView,
  { from, until }: { from: number; until: number },
  slices: TimeSlicer,
): Promise<Map<string, Change>> {
  // Collect all watch events before first yielding to the event loop, since later events would arrive during the pause.
  const events: StoreEvent[] = [];
  const watch = view.watch({ ...ALL, afterRevision: from, queueBytesMax: QUEUE_BYTES_MAX });
  try {
    for (let isLast = false; !isLast;) {
      const coming = watch.next();
      isLast = watch.progress() >= until;
      // With no changes left, the watch would block until the next change.
      if (isLast) watch.cancel();
      for (const event of (await coming) ?? []) if (!NOT_KEPT.test(event.key)) events.push(event);
    }
  } finally {
    watch.cancel();
  }
  const changes = new Map<string, Change>();
  for (const event of events) {
    // For a Secret only the names of its keys are sent. Other encrypted objects are not sent at all.
    const opened = event.key.startsWith(SECRETS) ? watch.readable?.(event) : undefined;
    note(changes, opened ?? event);
    if (opened !== undefined && slices.isOver(storedValueByteLength(opened.value))) await slices.next();
  }
  return changes;
}

function note(changes: Map<string, Change>, event: StoreEvent): void {
  const after = event.type === 'put' ? event.value : undefined;
  const known = changes.get(event.key);
  if (known === undefined) changes.set(event.key, { revision: event.revision, before: event.previous, after });
  else known.after = after;
}

/** Builds the history record of an object's previous version. Returns undefined if nothing of interest has changed. */
function wasOf(key: string, { before, after }: Change, hasRoom: boolean): PreviousObjectVersion | undefined {
  if (before === undefined) return after === undefined ? undefined : { text: null };
  if (isEncryptedValue(before) || (after !== undefined && isEncryptedValue(after)))
    return { text: null, unkept: 'encrypted' };
  if (key.startsWith(SECRETS)) return secretWas(before, after);
  const text = textOf(before);
  if (after !== undefined && plain(text) === plain(textOf(after))) return undefined;
  return hasRoom ? { text } : { text: null, unkept: 'too much' };
}

/** For a Secret, only the names of its keys are recorded, along with which of them got a new value. */
function secretWas(before: StoredValue, after: StoredValue | undefined): PreviousObjectVersion {
  const [was, is] = [decodeStoredObject(before, true), after && decodeStoredObject(after, true)] as [
    Secret,
    Secret | undefined,
  ];
  const names = new Set([...Object.keys(was.data ?? {}), ...Object.keys(is?.data ?? {})]);
  const entries = is === undefined ? [] : [...names].filter((name) => was.data?.[name] !== is.data?.[name]);
  return { text: JSON.stringify(redactSecretValues(was)), ...(entries.length > 0 && { entries }) };
}

type Secret = KubeObject & { data?: Record<string, string> };

/** `kubectl apply` keeps a copy of the whole Secret in this annotation. */
const APPLIED = 'kubectl.kubernetes.io/last-applied-configuration';

export function redactSecretValues<T extends KubeObject>(secret: T): T {
  const { data, ...rest } = secret as T & Secret;
  const { managedFields: _fields, annotations, ...metadata } = rest.metadata ?? {};
  const { [APPLIED]: _applied, ...others } = annotations ?? {};
  return {
    ...rest,
    metadata: { ...metadata, ...(Object.keys(others).length > 0 && { annotations: others }) },
    ...(data !== undefined && { data: Object.fromEntries(Object.keys(data).map((name) => [name, ''])) }),
  } as unknown as T;
}

const decoder = new TextDecoder();

/** The object as JSON without managedFields, which are half of its size and of no interest here. */
function textOf(value: StoredValue): string {
  const cut = scanManagedFieldsRange(value);
  if (cut === undefined) return decoder.decode(value.bytes);
  return decoder.decode(value.bytes.subarray(0, cut.from)) + decoder.decode(value.bytes.subarray(cut.to));
}

const plain = (text: string): string => text.replace(/"resourceVersion":"\d*"/, '').replace(HEARTBEATS, '');

/** The wall-clock time of each revision, as precisely as the store's timestamps allow. */
function timesOf(moments: readonly { atMs: number; revision: number }[], clock: Clock): (revision: number) => number {
  const aheadMs = clock.wallMs() - clock.monotonicMs();
  return (revision) => {
    // Each entry of `moments` holds the newest revision at its time, so a change happened before the first entry that
    // includes it.
    let low = 0;
    let high = moments.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((moments[middle]?.revision ?? 0) < revision) low = middle + 1;
      else high = middle;
    }
    const found = moments[low];
    return Math.round(found === undefined ? clock.wallMs() : found.atMs + aheadMs);
  };
}
