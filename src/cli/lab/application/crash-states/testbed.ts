/** The testbed of an experiment on crash states: the client of POST /cluster/v1/crash-states, around an application's testbed. */
import { json } from 'node:stream/consumers';
import {
  type CrashStatesRequest,
  type CrashStatesTarget,
  DISK_MESSAGE_BLOCKS_MAX,
  type DiskEvent,
  type JournalCommits,
  type PodStartProgress,
  type TakenDiskEvents,
} from '#src/base/crash-states.ts';
import type { CrashStatesExperiment } from '#src/lab/application/crash-states/crash-states.ts';
import {
  type BlockStore,
  type BlockWrite,
  type DiskImage,
  type RecordedDiskEvent,
  ZERO_BLOCK,
} from '#src/lab/application/crash-states/record.ts';
import type { CrashTestbed } from '#src/lab/application/crash-states/testbed.ts';
import { runEndFault } from '#src/lab/application/run-control.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import type { LabApiConnection } from '../../real-controller/api-connection.ts';
import { ClientShell } from '../client-shell.ts';
import type { ApplicationCluster } from '../testbed.ts';

/** Longer than the node waits for a step, so that its reason arrives first. */
const ANSWER_MS = 130_000;

export interface CrashTestbedParts {
  experiment: CrashStatesExperiment;
  /** The variables of the client's commands. */
  values: Record<string, string>;
  application: ApplicationTestbed;
  shellIn: ApplicationCluster['shellIn'];
  api: Pick<LabApiConnection, 'send' | 'open'>;
  store: BlockStore;
  signal: AbortSignal;
}

export class ClusterCrashTestbed implements CrashTestbed {
  readonly store: BlockStore;
  readonly #parts: CrashTestbedParts;
  /** What the volume process has of each disk. Only the blocks that differ from this are sent for the next state. */
  #loaded: readonly DiskImage[] = [];
  /** The shell in the target's container, if the client's commands run there. */
  #shell: ClientShell | undefined;

  constructor(parts: CrashTestbedParts) {
    this.#parts = parts;
    this.store = parts.store;
  }

  nowMs: CrashTestbed['nowMs'] = () => this.#parts.application.nowMs();
  sleep: CrashTestbed['sleep'] = (ms) => this.#parts.application.sleep(ms);
  podsOf: CrashTestbed['podsOf'] = (target, namespace) => this.#parts.application.podsOf(target, namespace);
  notes: CrashTestbed['notes'] = (logsSinceMs) => this.#parts.application.notes(logsSinceMs);

  instrumentFailure: CrashTestbed['instrumentFailure'] = () => this.#parts.application.instrumentFailure();

  run: CrashTestbed['run'] = async (command, { n, timeoutMs }) => {
    const { application, experiment, values } = this.#parts;
    if (this.#shell === undefined) return await application.run(command, { timeoutMs, ...(n !== undefined && { n }) });
    const variables = { CLIENT: '0', ...values, ...(n !== undefined && { N: String(n) }) };
    // This shell ends with the application's container, so its end is a failure of the application.
    const { isShellBroken: _broken, ...result } = await this.#shell.run(experiment.client[command] ?? ':', {
      variables,
      timeoutMs,
    });
    return result;
  };

  async open(): Promise<CrashStatesTarget> {
    const { experiment, shellIn, api } = this.#parts;
    const { target, namespace, container } = experiment.crashStates;
    const opened = await this.#ask<CrashStatesTarget>({ type: 'open', target, namespace });
    if (container === undefined) return opened;
    const path = `/api/v1/namespaces/${opened.pods[0]!.replace('/', '/pods/')}`;
    const { body } = await api.send('GET', path);
    const names =
      (body as { spec?: { containers: { name: string }[] } }).spec?.containers.map(({ name }) => name) ?? [];
    if (!names.includes(container))
      throw runEndFault(
        'experiment',
        `crashStates.container is '${container}'; ${opened.pods[0]} has ${names.join(', ')}`,
      );
    this.#shell = new ClientShell(shellIn(path, container));
    return opened;
  }

  async start(images: readonly DiskImage[], record?: JournalCommits): Promise<void> {
    this.#shell?.close();
    await this.#ask({ type: 'off' });
    await this.#ask({ type: 'reset', record });
    const changed = images.flatMap((image, disk) => changedBlocks(disk, this.#loaded[disk] ?? new Map(), image));
    for (let at = 0; at < changed.length; at += DISK_MESSAGE_BLOCKS_MAX) {
      const blocks = changed.slice(at, at + DISK_MESSAGE_BLOCKS_MAX).map(({ id, ...place }) => ({
        ...place,
        ...(id !== ZERO_BLOCK && { data: this.store.get(id).toBase64() }),
      }));
      await this.#ask({ type: 'load', blocks });
    }
    // The caller's images may be the base of a record, which grows.
    this.#loaded = images.map((image) => new Map(image));
    await this.#ask({ type: 'on' });
  }

  progress(): Promise<PodStartProgress> {
    return this.#ask({ type: 'progress' });
  }

  async take(): ReturnType<CrashTestbed['take']> {
    const events: RecordedDiskEvent[] = [];
    // Only the events up to the first answer are waited for, since a busy application may never stop adding more.
    for (let wanted: number | undefined; ;) {
      const taken = await this.#ask<TakenDiskEvents>({ type: 'take' });
      for (const event of taken.events) events.push(this.#recordedOf(event));
      wanted ??= events.length + taken.left;
      if (events.length >= wanted || taken.left === 0) return { events, failed: taken.failed };
    }
  }

  async failRequest(after: number): Promise<void> {
    await this.#ask({ type: 'fail', after });
  }

  close(): void {
    this.#shell?.close();
  }

  #recordedOf(event: DiskEvent): RecordedDiskEvent {
    if (event.type !== 'write') return event;
    const { data, ...write } = event;
    return { ...write, id: data === undefined ? ZERO_BLOCK : this.store.put(Buffer.from(data, 'base64')) };
  }

  async #ask<T>(request: CrashStatesRequest): Promise<T> {
    const { api, signal } = this.#parts;
    const asked = { method: 'POST', path: '/cluster/v1/crash-states', body: JSON.stringify(request) };
    const timeout = new AbortController();
    const abort = (): void => timeout.abort();
    const timer = setTimeout(abort, ANSWER_MS);
    signal.addEventListener('abort', abort);
    try {
      const answer = await api.open({ ...asked, signal: timeout.signal });
      const body = await json(answer);
      if (answer.statusCode === 200) return body as T;
      throw runEndFault('nobody', (body as { message?: string }).message ?? `HTTP status ${answer.statusCode}`);
    } catch (error) {
      throw signal.aborted ? runEndFault('nobody', 'the run was interrupted') : error;
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', abort);
    }
  }
}

function changedBlocks(disk: number, from: DiskImage, to: DiskImage): BlockWrite[] {
  const changed = [];
  for (const [block, id] of to) if (id !== (from.get(block) ?? ZERO_BLOCK)) changed.push({ disk, block, id });
  for (const [block, id] of from)
    if (id !== ZERO_BLOCK && !to.has(block)) changed.push({ disk, block, id: ZERO_BLOCK });
  return changed;
}
