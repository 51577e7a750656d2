/**
 * The real cluster of a crash-consistency test: that of an application experiment, plus a client of
 * `POST /cluster/v1/crash-states`.
 */
import { json, text } from 'node:stream/consumers';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  type CrashStatesRequest,
  type CrashStatesTarget,
  DISK_MESSAGE_BLOCKS_MAX,
  type DiskEvent,
  type DiskHolds,
  type JournalCommits,
  type PodStartProgress,
  type TakenDiskEvents,
} from '#src/base/crash-states.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { CrashStatesExperiment } from '#src/lab/application/crash-states/crash-states.ts';
import {
  type BlockStore,
  type BlockWrite,
  type DiskImage,
  type RecordedDiskEvent,
  ZERO_BLOCK,
} from '#src/lab/application/crash-states/record.ts';
import type { CrashTestbed } from '#src/lab/application/crash-states/testbed.ts';
import { runEndError } from '#src/lab/application/run-control.ts';
import type { ApplicationTestbed } from '#src/lab/application/testbed.ts';
import type { LabApiConnection } from '../../api-connection.ts';
import { ClientShell } from '../client-shell.ts';
import { type ApplicationCluster, type ApplicationSetup, withApplicationTestbed } from '../testbed.ts';

/** Longer than the node waits for a step, so that its reason arrives first. */
const ANSWER_MS = 130_000;
const LOG = { bytesMax: 256 * 1024, lineCharactersMax: 300, ms: 10_000 };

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

/** Starts a cluster with the application, runs `work`, and removes it all. @throws those of `withApplicationTestbed`. */
export function withCrashTestbed<T>(
  setup: ApplicationSetup & Pick<CrashTestbedParts, 'experiment' | 'store'>,
  work: (testbed: CrashTestbed, kubeconfig: string) => Promise<T>,
): Promise<T> {
  return withApplicationTestbed(setup, (application, parts) => {
    const testbed = new ClusterCrashTestbed({ ...setup, ...parts, values: setup.variant.values, application });
    return work(testbed, parts.cluster.kubeconfig).finally(() => testbed.close());
  });
}

export class ClusterCrashTestbed implements CrashTestbed {
  readonly store: BlockStore;
  readonly #parts: CrashTestbedParts;
  /** What the volume process has of each disk. Only the blocks that differ from this are sent for the next state. */
  #loaded: readonly DiskImage[] = [];
  /** For each client, a shell in the target's container, if the commands run there. */
  #shells: ClientShell[] = [];
  #podPaths: string[] = [];
  #startedAt = 0;
  #lastNumber = 0;

  constructor(parts: CrashTestbedParts) {
    this.#parts = parts;
    this.store = parts.store;
  }

  nowMs: CrashTestbed['nowMs'] = () => this.#parts.application.nowMs();
  sleep: CrashTestbed['sleep'] = (ms) => this.#parts.application.sleep(ms);
  podsOf: CrashTestbed['podsOf'] = (target, namespace) => this.#parts.application.podsOf(target, namespace);
  notes: CrashTestbed['notes'] = (logsSinceMs) => this.#parts.application.notes(logsSinceMs);

  instrumentFailure: CrashTestbed['instrumentFailure'] = () => this.#parts.application.instrumentFailure();

  run: CrashTestbed['run'] = async (command, { n, timeoutMs, client = 0 }) => {
    const { application, experiment, values } = this.#parts;
    // Client 0 only reads and checks, and never while another writes.
    const shell = this.#shells[Math.max(0, client - 1)];
    if (shell === undefined)
      return await application.run(command, { timeoutMs, client, ...(n !== undefined && { n }) });
    this.#lastNumber = Math.max(this.#lastNumber, n ?? 0);
    const variables = {
      CLIENT: String(client),
      LAST_N: String(this.#lastNumber),
      ...values,
      ...(n !== undefined && { N: String(n) }),
    };
    // This shell ends with the application's container, so its end is a failure of the application.
    const { isShellBroken, ...result } = await shell.run(experiment.client[command] ?? ':', {
      variables,
      timeoutMs,
    });
    return isShellBroken ? { ...result, summary: 'the container has exited, or has no sh' } : result;
  };

  async open(): Promise<CrashStatesTarget> {
    const { experiment, shellIn, api } = this.#parts;
    const { target, namespace, container } = experiment.crashStates;
    const opened = await this.#ask<CrashStatesTarget>({ type: 'open', target, namespace });
    this.#podPaths = opened.pods.map((pod) => `/api/v1/namespaces/${pod.replace('/', '/pods/')}`);
    if (container === undefined) return opened;
    const path = this.#podPaths[0]!;
    const { body } = await api.send('GET', path);
    const names =
      (body as { spec?: { containers: { name: string }[] } }).spec?.containers.map(({ name }) => name) ?? [];
    if (!names.includes(container))
      throw runEndError(
        'experiment',
        `crashStates.container is '${container}'; ${opened.pods[0]} has ${names.join(', ')}`,
      );
    this.#shells = Array.from({ length: experiment.client.count }, () => new ClientShell(shellIn(path, container)));
    return opened;
  }

  async start(images: readonly DiskImage[], record?: JournalCommits): Promise<void> {
    this.close();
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
    this.#startedAt = Date.now();
    await this.#ask({ type: 'on', isRecorded: record !== undefined });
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

  async hold(holds: DiskHolds): Promise<void> {
    await this.#ask({ type: 'hold', ...holds });
  }

  async writeBack(): Promise<void> {
    await this.#ask({ type: 'writeBack' });
  }

  async firstLogLines(): Promise<string[]> {
    const lines: string[] = [];
    try {
      for (const path of this.#podPaths) {
        const { spec } = (await this.#parts.api.send('GET', path)).body as Pod;
        for (const { name } of [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]) {
          const earlier = await this.#readLog(path, { name, previous: true });
          lines.push(...(earlier.length > 0 ? earlier : await this.#readLog(path, { name, previous: false })));
        }
      }
    } catch (error) {
      lines.push(`the logs cannot be read: ${errorMessageOf(error)}`);
    }
    return lines;
  }

  async #readLog(podPath: string, { name, previous }: { name: string; previous: boolean }): Promise<string[]> {
    const path = `${podPath}/log?container=${name}&previous=${previous}&timestamps=true&limitBytes=${LOG.bytesMax}`;
    const answer = await this.#parts.api.open({ method: 'GET', path, signal: AbortSignal.timeout(LOG.ms) });
    // A container that has not restarted has no previous log, and the refusal has no line of this form.
    return [...(await text(answer)).matchAll(/^(\d{4}-\S+) (.*\S.*)$/gm)]
      .filter(([, time = '']) => Date.parse(time) >= this.#startedAt)
      .map(([, , line = '']) => `${name} | ${line.slice(0, LOG.lineCharactersMax)}`);
  }

  close(): void {
    for (const shell of this.#shells) shell.close();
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
      throw runEndError('nobody', (body as { message?: string }).message ?? `HTTP status ${answer.statusCode}`);
    } catch (error) {
      throw signal.aborted ? runEndError('nobody', 'the run was interrupted') : error;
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
