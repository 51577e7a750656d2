/** Runs the startup, liveness and readiness probes of one running attempt of a container. */
import type { Probe } from '#src/api/objects/container.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { httpTargetOf, portNumberOf, type ResolvedContainer } from '../spec/resolve.ts';
import { runContainerCommand } from './run-command.ts';

export type ProbeKind = 'startup' | 'liveness' | 'readiness';

export interface ContainerProbeCallbacks {
  started(): void;
  ready(isReady: boolean): void;
  /** Called when the failure threshold is reached, so that the container must be stopped. */
  unhealthy(kind: 'startup' | 'liveness', message: string): void;
  /** Records a warning Event: a probe has failed, could not be run, or succeeded with a warning. */
  warn(reason: 'Unhealthy' | 'ProbeWarning', message: string): void;
  /** Called with each result; 'unknown' means that the probe could not be run. */
  asked?(kind: ProbeKind, result: 'successful' | 'failed' | 'unknown', seconds: number): void;
}

export interface ContainerProbes {
  /**
   * Called when the container is terminating. Only the readiness probe continues, since the container may serve until
   * it exits (KEP-1669).
   */
  ending(): void;
  stop(): void;
}

/** The timeout of the check whether the engine responds at all. */
const ENGINE_MS = 2000;
/**
 * The first retry delays of the readiness probe for a container that has not been ready yet. The first probe comes
 * before most programs listen, so it is repeated early. Kubernetes waits a full period.
 */
const EARLY_RETRIES_MS = [1000, 2000, 4000];

interface Options {
  clock: Clock;
  runtime: Runtime;
  prober: Prober;
  container: ResolvedContainer;
  containerId: string;
  /** The address to probe if the probe names no host. */
  podIp: string;
  startedAtMs: number;
  /** True if the startup probe succeeded in an earlier process of this node. */
  hasStarted?: boolean;
  /** True if the container was ready in an earlier process of this node. */
  isReady?: boolean;
  /** Whether the Pod is frozen because its volume's lease has expired. It is thawed if the lease returns. */
  isFrozen?: () => boolean;
  report: ContainerProbeCallbacks;
}

async function runExec(options: Options, command: string[], timeoutMs: number): Promise<void> {
  const { exitCode, output, isLate } = await runContainerCommand(options, {
    containerId: options.containerId,
    command,
    timeoutMs,
  });
  const asked = `"${command.join(' ')}" timed out after ${timeoutMs / 1000}s`;
  if (isLate) throw new KontikiError('KUBELET_PROBE', `command timed out: ${asked}`, 'later');
  if (exitCode !== 0) throw new KontikiError('KUBELET_PROBE', output.trim(), 'later');
}

/** Runs a probe once. Rejects if it fails, and returns a message if it succeeded with a warning. */
async function once(options: Options, probe: Probe): Promise<string | undefined> {
  const timeoutMs = (probe.timeoutSeconds ?? 1) * 1000;
  if (probe.exec) {
    await runExec(options, probe.exec.command ?? [], timeoutMs);
  } else if (probe.httpGet) {
    const { status = 0, body = '' } = await options.prober.probe(httpTargetOf(probe.httpGet, options.podIp), timeoutMs);
    if (status < 200 || status >= 400)
      throw new KontikiError('KUBELET_PROBE', `HTTP probe failed with statuscode: ${status}`, 'later');
    if (status >= 300) return `Probe terminated redirects, Response body: ${body}`;
  } else if (probe.tcpSocket) {
    await options.prober.probe(
      {
        type: 'tcp',
        host: probe.tcpSocket.host || options.podIp,
        port: portNumberOf(probe.tcpSocket.port),
      },
      timeoutMs,
    );
  } else if (probe.grpc) {
    const { port, service = '' } = probe.grpc;
    await options.prober.probe({ type: 'grpc', host: options.podIp, port, service }, timeoutMs);
  } else {
    throw new KontikiError('KUBELET_PROBE', 'this kind of probe is not supported here', 'never');
  }
  return undefined;
}

/** Whether a probe failed because the engine is down. That says nothing about the container, which may be healthy. */
async function isEngineDown({ runtime }: Options, error: unknown): Promise<boolean> {
  if (!isKontikiError(error, 'RUNTIME_UNAVAILABLE')) return false;
  return await runtime.ping(ENGINE_MS).then(
    () => false,
    () => true,
  );
}

/**
 * Whether a probe could not be run, because its port has an unknown name or the engine cannot start its command. As in
 * Kubernetes, that counts as neither success nor failure.
 */
const isImpossible = (error: unknown): boolean =>
  (isKontikiError(error, 'KUBELET_PROBE') && error.retry === 'never') ||
  ['RUNTIME_START_FAILED', 'RUNTIME_REFUSED', 'RUNTIME_NOT_FOUND'].some((code) => isKontikiError(error, code));

/** Starts probing a container. A kind of probe that is not configured counts as passed. */
export function startContainerProbes(options: Options): ContainerProbes {
  const { clock, container, report } = options;
  const timers = new Map<ProbeKind, Timer>();
  let stopped = false;
  let ending = false;

  function loop(kind: ProbeKind, probe: Probe): void {
    const periodMs = (probe.periodSeconds ?? 10) * 1000;
    let successes = 0;
    let failures = 0;
    const title = `${kind[0]?.toUpperCase()}${kind.slice(1)} probe`;
    let earlyRetriesMs = kind === 'readiness' && !options.isReady ? [...EARLY_RETRIES_MS] : [];

    async function round(): Promise<void> {
      let failure: { message: string; isAway: boolean; counts: boolean } | undefined;
      let warning: string | undefined;
      const fromMs = clock.monotonicMs();
      try {
        warning = await once(options, probe);
      } catch (error) {
        // A frozen program has not failed. Killing it would make a short outage of the network cost a restart.
        const isAway = options.isFrozen?.() === true || (await isEngineDown(options, error));
        failure = { message: errorMessageOf(error), isAway, counts: !isAway && !isImpossible(error) };
      }
      if (stopped || (ending && kind !== 'readiness')) return;
      const result = failure === undefined ? 'successful' : failure.counts ? 'failed' : 'unknown';
      report.asked?.(kind, result, (clock.monotonicMs() - fromMs) / 1000);
      if (failure === undefined) {
        if (warning !== undefined) report.warn('ProbeWarning', `${title} warning: ${warning}`);
        earlyRetriesMs = [];
        failures = 0;
        successes += 1;
        if (successes >= (probe.successThreshold ?? 1) && succeed(kind)) return;
      } else {
        // No Event is recorded if the engine is down or the Pod is frozen, because the node itself reports that.
        const outcome = failure.counts ? 'failed' : 'errored and resulted in unknown state';
        if (!failure.isAway) report.warn('Unhealthy', `${title} ${outcome}: ${failure.message}`);
        if (failure.counts) {
          successes = 0;
          failures += 1;
          if (failures >= (probe.failureThreshold ?? 3) && fail(kind, failure.message)) return;
        }
      }
      // A probe's period is measured from the start of one probe to the start of the next.
      const waitMs = Math.min(periodMs, earlyRetriesMs.shift() ?? Infinity);
      schedule(Math.max(0, fromMs + waitMs - clock.monotonicMs()));
    }

    function schedule(delayMs: number): void {
      timers.set(
        kind,
        clock.after(delayMs, () => void round()),
      );
    }
    const initialMs = (probe.initialDelaySeconds ?? 0) * 1000;
    // The difference is clamped, because the clock may have been set back since the container started.
    const sinceStartMs = Math.max(0, clock.wallMs() - options.startedAtMs);
    schedule(Math.max(0, initialMs - sinceStartMs));
  }

  /** Handles a success. Returns true if this kind of probe is finished. */
  function succeed(kind: ProbeKind): boolean {
    if (kind === 'readiness') report.ready(true);
    if (kind !== 'startup') return false;
    begin();
    return true;
  }

  function fail(kind: ProbeKind, message: string): boolean {
    if (kind === 'readiness') {
      report.ready(false);
      return false;
    }
    report.unhealthy(kind, message);
    return true;
  }

  /** Starts the liveness and readiness probes once startup is complete. */
  function begin(): void {
    report.started();
    if (container.livenessProbe) loop('liveness', container.livenessProbe);
    if (container.readinessProbe) loop('readiness', container.readinessProbe);
    else report.ready(true);
  }

  if (container.startupProbe && !options.hasStarted) loop('startup', container.startupProbe);
  else begin();

  return {
    ending() {
      ending = true;
      timers.get('startup')?.cancel();
      timers.get('liveness')?.cancel();
    },
    stop() {
      stopped = true;
      for (const timer of timers.values()) timer.cancel();
    },
  };
}
