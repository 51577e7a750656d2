/** Collects what the cluster does to an application for its timeline: restarts, warnings, and log lines. */
import { text } from 'node:stream/consumers';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isClientPod } from '#src/lab/application/client-pod.ts';
import type { ClusterNote } from '#src/lab/application/testbed.ts';
import { type LabApiConnection, readWatchLines } from '../api-connection.ts';

const NOTES_MAX = 10_000;
const LOGGED_CONTAINERS_MAX = 12;
/** A start says first what it has found on the disk, and last why it gives up. More is read, since stack frames are left out. */
const LOG_PARTS = [
  { query: 'limitBytes=32768', from: 0, to: 10 },
  { query: 'tailLines=200', from: -20, to: Infinity },
];
/** As Java, JavaScript, Python and Go print them. */
const STACK_FRAME = /^\s+(at \S|\.\.\. \d+ |File ".*", line \d|\S+\.go:\d+)/;
const KEPT_LOG_LINES_MAX = 5000;
const LINE_CHARACTERS_MAX = 300;

/** The clock of a run. The checkers compare its times, so it is not the wall clock, which may be set back. */
export const testbedNowMs = (): number => performance.now();

interface WarningEvent {
  involvedObject: { name?: string; namespace?: string };
  reason?: string;
  message?: string;
}

export class ClusterNotes {
  readonly #api: LabApiConnection;
  readonly #notes: ClusterNote[] = [];
  readonly #restarts = new Map<string, number>();
  readonly #readiness = new Map<string, string>();
  readonly #scheduled = new Set<string | undefined>();
  readonly #linesBeforeExit = new Map<string, string>();
  /** The newest log lines, by Pod, time and text: a container that waits for its restart has the same log twice. */
  readonly #logs = new Map<string, ClusterNote>();

  constructor(api: LabApiConnection, signal: AbortSignal) {
    this.#api = api;
    void this.#watch<Pod>('/api/v1/pods?watch=true', signal, (pod, isDeleted) => {
      this.#noteReadiness(pod, isDeleted);
      this.#noteRestarts(pod);
    });
    void this.#watch<WarningEvent>(
      '/api/v1/events?watch=true&fieldSelector=type%3DWarning',
      signal,
      (event, isDeleted) => {
        const { name, namespace } = event.involvedObject;
        if (isDeleted) return;
        const waiting = event.reason === 'FailedScheduling' ? `${namespace}/${name}` : undefined;
        // That a container keeps exiting says less than what it has printed.
        const line = event.reason === 'BackOff' ? this.#linesBeforeExit.get(`${namespace}/${name}`) : undefined;
        this.#note(
          'Events',
          `${name}: ${event.reason}: ${line === undefined ? event.message : `it exits after '${line}'`}`,
          waiting,
        );
      },
    );
  }

  /** With `logsSinceMs`, adds the first and last lines of each attempt of each container. */
  async list(logsSinceMs?: number): Promise<ClusterNote[]> {
    // Nearly every Pod waits a moment for its claim or its node. That is news only while it lasts.
    const notes = this.#notes.filter(({ lane, pod }) => lane !== 'Events' || !this.#scheduled.has(pod));
    if (logsSinceMs === undefined) return notes;
    const logs = await this.#readLogs().catch((error: unknown): ClusterNote[] => [
      { atMs: testbedNowMs(), lane: 'logs', label: `the logs cannot be read: ${errorMessageOf(error)}` },
    ]);
    return [...notes, ...logs.filter(({ atMs }) => atMs >= logsSinceMs)];
  }

  #note(lane: ClusterNote['lane'], label: string, pod?: string): void {
    if (this.#notes.length > NOTES_MAX) return;
    const isLast = this.#notes.length === NOTES_MAX;
    const shown = isLast ? `more than ${NOTES_MAX} restarts and Events; the rest are not listed` : label;
    this.#notes.push({ atMs: testbedNowMs(), lane, label: shown.slice(0, LINE_CHARACTERS_MAX), ...(pod && { pod }) });
  }

  #noteReadiness(pod: Pod, isDeleted: boolean): void {
    const name = `${pod.metadata.namespace}/${pod.metadata.name}`;
    if (pod.spec?.nodeName) this.#scheduled.add(name);
    else this.#scheduled.delete(name);
    const state = isDeleted || isPodTerminal(pod) ? 'gone' : isPodReady(pod) ? 'ready' : 'not ready';
    if (isClientPod(pod.metadata.name) || this.#readiness.get(name) === state) return;
    this.#readiness.set(name, state);
    this.#note('readiness', state, name);
  }

  #noteRestarts({ metadata, status }: Pod): void {
    for (const { name, restartCount = 0, lastState } of status?.containerStatuses ?? []) {
      const key = `${metadata.uid}/${name}`;
      const hasRestarted = restartCount > (this.#restarts.get(key) ?? 0);
      this.#restarts.set(key, restartCount);
      if (!hasRestarted) continue;
      const code = lastState?.terminated?.exitCode ?? 'unknown';
      this.#note(
        'restarts',
        `${metadata.name}: ${name} restarts after exit code ${code}`,
        `${metadata.namespace}/${metadata.name}`,
      );
      // The next restart deletes this log, and the first crash usually says the most. `list` reports a lasting failure.
      this.#readLog(metadata, name, true).catch(() => undefined);
    }
  }

  async #watch<T>(path: string, signal: AbortSignal, take: (object: T, isDeleted: boolean) => void): Promise<void> {
    try {
      const answer = await this.#api.open({ method: 'GET', path: `${path}&timeoutSeconds=86400`, signal });
      for await (const line of readWatchLines(answer)) {
        const { type, object } = JSON.parse(line) as { type: string; object: T };
        if (['ADDED', 'MODIFIED', 'DELETED'].includes(type)) take(object, type === 'DELETED');
      }
      throw new Error('the watch has ended');
    } catch (error) {
      if (!signal.aborted) this.#note('Events', `later restarts or Events are missing: ${errorMessageOf(error)}`);
    }
  }

  async #readLogs(): Promise<ClusterNote[]> {
    const { items } = await this.#api.require<{ items: Pod[] }>('GET', '/api/v1/pods');
    const containers = items
      .flatMap(({ metadata, status }) =>
        [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].map((one) => ({
          metadata,
          ...one,
        })),
      )
      .sort((a, b) => (b.restartCount ?? 0) - (a.restartCount ?? 0))
      .slice(0, LOGGED_CONTAINERS_MAX);
    for (const { metadata, name } of containers)
      for (const previous of [true, false]) await this.#readLog(metadata, name, previous);
    return [...this.#logs.values()];
  }

  async #readLog({ namespace, name }: Pod['metadata'], container: string, previous: boolean): Promise<void> {
    for (const part of LOG_PARTS) {
      const query = `container=${container}&previous=${previous}&timestamps=true&${part.query}`;
      const path = `/api/v1/namespaces/${namespace}/pods/${name}/log?${query}`;
      const answer = await this.#api.open({ method: 'GET', path, signal: AbortSignal.timeout(10_000) });
      // A container that has not restarted has no previous log, and the refusal has no line of this form.
      const lines = [...(await text(answer)).matchAll(/^(\d{4}-\S+) (.*)$/gm)].filter(
        ([, , line = '']) => !STACK_FRAME.test(line),
      );
      for (const [, time = '', line = ''] of lines.slice(part.from, part.to)) {
        if (previous && line.trim() !== '') this.#linesBeforeExit.set(`${namespace}/${name}`, line);
        const label = `${name} | ${line.slice(0, LINE_CHARACTERS_MAX)}`;
        this.#logs.set(`${time} ${label}`, {
          atMs: Date.parse(time) - Date.now() + testbedNowMs(),
          lane: 'logs',
          label,
        });
        if (this.#logs.size > KEPT_LOG_LINES_MAX) this.#logs.delete(this.#logs.keys().next().value!);
      }
    }
  }
}
