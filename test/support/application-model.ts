/** A testbed for application experiments in virtual time, with a model of a store whose defects are known. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { PodFaultEffect } from '#src/base/pod-faults.ts';
import { type ApplicationExperiment, readApplicationExperiment } from '#src/lab/application/experiment.ts';
import { playApplication } from '#src/lab/application/run.ts';
import { scheduleApplicationFaults, type ScheduledFault } from '#src/lab/application/schedule.ts';
import type {
  ApplicationPod,
  ApplicationRun,
  ApplicationTestbed,
  ClientCommandResult,
} from '#src/lab/application/testbed.ts';
import { judgeApplicationRun } from '#src/lab/application/verdict.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import { assert } from '#src/base/errors.ts';
import { byHand } from './hand-clock.ts';
import type { Visit } from '#src/lab/application/history.ts';

/** In virtual time, as all waits here. A run that never ends fails its test. */
const RUN_MS_MAX = 3_600_000;

export const MODEL_FILE = `
application: { install: x }
client: { write: x $N, read: x, check: x }
faults: [{ power: app=db, times: 3 }]
expect: { outage: 10s }
`;

export interface ModelFault {
  kind: string;
  target: string;
  /** The kinds of the faults that were in force, and whether a Pod was still recovering. */
  during: string[];
  isInRecovery: boolean;
}

/** Faults are counted from 1, and `sinceMs` is the time since the last one began. */
export interface ModelStore {
  hit?: (stored: number[], count: number, fault: ModelFault) => void;
  /** How long commands fail after a fault. */
  downMs?: number;
  /** How long Kontiki takes to start a container again. */
  restartMs?: number;
  /** When the Pods first become ready. */
  readyAtMs?: number;
  effect?: Partial<PodFaultEffect>;
  refusal?: string;
  /** Gets each command and each fault that the run asks for. */
  onCall?: (call: object) => void;
  /** How long the cluster takes to begin a fault. */
  injectMs?: number;
  print?: (stored: number[], at: { sinceMs: number; reads: number; client: number; faults: number }) => string;
  /** Changes a Pod after the first fault, or removes it. */
  pod?: (pod: ApplicationPod, sinceMs: number) => ApplicationPod | [];
  /** What a read prints on stderr. */
  stderr?: (sinceMs: number) => string;
  /** Replaces a command's result. */
  answer?: (command: string, at: { faults: number; n: number; client: number }) => ClientCommandResult | undefined;
  /** Changes the visitors' request with this number. */
  visit?: (at: { count: number; faults: number; sinceMs: number }) => Partial<Visit> | undefined;
  /** For how long Kontiki itself stands still after this fault, and passes on no command. */
  stallMs?: (fault: number) => number;
  /** What the machine lacks, if a command finds no program. */
  lack?: string;
  instrumentFailure?: (at: { faults: number; sinceMs: number }) => string | undefined;
}

export const readModelExperiment = (file: string): ApplicationExperiment =>
  readApplicationExperiment('db.yaml', file, () => []);

export async function playModel(store: ModelStore, file = MODEL_FILE, schedule?: readonly ScheduledFault[]) {
  const experiment = readModelExperiment(file);
  const { clock, move } = byHand();
  const { testbed, injected } = modelTestbed(store, clock);
  const waits: string[] = [];
  const state: { run?: ApplicationRun } = {};
  void playApplication(experiment, testbed, {
    plan: (faults) => schedule ?? scheduleApplicationFaults({ ...experiment, faults }, 1),
    until: schedule?.length === 0 ? 'targets' : undefined,
    signal: { aborted: false },
    onWait: (line) => waits.push(line),
  }).then((run) => (state.run = run));
  for (; state.run === undefined; await nextTurn()) {
    assert(clock.monotonicMs() < RUN_MS_MAX, 'invariant: a run on the model ends');
    move(100);
  }
  const { run } = state;
  const verdict = judgeApplicationRun(experiment, run, { isDryRun: schedule?.length === 0 });
  return { experiment, run, verdict, waits, injected, tookMs: clock.monotonicMs() };
}

function modelTestbed(store: ModelStore, clock: ReturnType<typeof byHand>['clock']) {
  const { downMs = 1000, restartMs = 300, print = (all) => all.join('\n') } = store;
  const stored: number[] = [];
  const injected: ModelFault[] = [];
  const inForce = new Set<ModelFault>();
  const killsMs: number[] = [];
  let faultMs = -Infinity;
  let reads = 0;
  const stalls: { atMs: number; latencyMs: number }[] = [];
  const stallMs = (): number => store.stallMs?.(injected.length) ?? 0;
  const sinceMs = (): number => clock.monotonicMs() - faultMs;
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => clock.after(ms, resolve));
  const namesOf = (target: string): string[] =>
    ['db-0', 'db-1', 'db-2'].filter(
      (name) =>
        ['', 'app=many'].includes(target) || target === `pod/${name}` || (target === 'app=db' && name === 'db-0'),
    );
  const testbed: ApplicationTestbed = {
    nowMs: () => clock.monotonicMs(),
    sleep,
    async run(command, { n = 0, client = 0, timeoutMs }) {
      store.onCall?.({ command, client, timeoutMs });
      await sleep(Math.max(100, stallMs() - sinceMs()));
      const answer = store.answer?.(command, { faults: injected.length, n, client });
      if (answer !== undefined) return answer;
      if (sinceMs() < downMs) return { isOk: false, stdout: '', summary: 'refused' };
      if (command === 'write') stored.push(n);
      const stdout =
        command === 'read'
          ? print([...stored], { sinceMs: sinceMs(), reads: (reads += 1), client, faults: injected.length })
          : '';
      return { isOk: true, stdout, stderr: store.stderr?.(sinceMs()) ?? '', summary: 'exit code 0' };
    },
    countPackets: () => Promise.resolve({}),
    patch: () => Promise.reject(new Error('this model has no manifests')),
    async visit(spec, take, signal) {
      store.onCall?.(spec);
      for (let count = 0; ; count += 1) {
        await sleep(100);
        if (signal.aborted) return;
        const isOk = sinceMs() >= downMs;
        const usual = {
          client: 0,
          atMs: clock.monotonicMs(),
          latencyMs: 5,
          lateMs: 0,
          isOk,
          summary: isOk ? '' : 'refused',
        };
        take({
          ...usual,
          connection: count % 2 === 0 ? 'new' : 'kept',
          ...store.visit?.({ count, faults: injected.length, sinceMs: sinceMs() }),
        });
      }
    },
    stalls: () => stalls,
    workloads: () => Promise.resolve([]),
    podsOf(target, namespace) {
      const isReady = clock.monotonicMs() >= (store.readyAtMs ?? 0);
      const containerIds = [String(killsMs.filter((ms) => clock.monotonicMs() - ms >= restartMs).length)];
      const pods = namesOf(target).map((name) => ({ name, namespace, isReady, containerIds }));
      return Promise.resolve(injected.length === 0 ? pods : pods.flatMap((pod) => store.pod?.(pod, sinceMs()) ?? pod));
    },
    async inject(order) {
      store.onCall?.(order);
      const { kind, target, for: time = '0s' } = order as { kind: string; target: string; for?: string };
      if (store.refusal !== undefined) throw new Error(store.refusal);
      if (store.injectMs !== undefined) await sleep(store.injectMs);
      const isInRecovery = sinceMs() >= restartMs && sinceMs() < downMs;
      const fault = { kind, target, during: [...inForce].map((one) => one.kind), isInRecovery };
      faultMs = clock.monotonicMs();
      if (time === '0s') killsMs.push(faultMs);
      injected.push(fault);
      if (stallMs() > 0) stalls.push({ atMs: faultMs, latencyMs: stallMs() });
      store.hit?.(stored, injected.length, fault);
      inForce.add(fault);
      const pods = namesOf(target).map((name) => `default/${name}`);
      const effects = pods.map((pod) => ({ pod, acted: true, did: 'cut', notReached: [], ...store.effect }));
      const ended = sleep(sumDurationMs(time)).finally(() => inForce.delete(fault));
      return { pods, ended: ended.then(() => effects) };
    },
    notes: (fromMs) =>
      Promise.resolve(
        (fromMs === undefined ? [] : [1, 2, 3]).map((pid) => ({
          atMs: faultMs + pid,
          lane: 'logs',
          label: `db-0 | [${pid}] <recovering>`,
        })),
      ),
    explainMissingProgram: () => store.lack,
    instrumentFailure: () =>
      Promise.resolve(store.instrumentFailure?.({ faults: injected.length, sinceMs: sinceMs() })),
  };
  return { testbed, injected };
}
