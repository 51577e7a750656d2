/** Probes of simulated containers, which are answered by the simulated program of the image. */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { pause } from '#src/base/loop.ts';
import type { Prober, ProbeTarget } from '#src/base/ports/prober.ts';
import type { SimProbeOutcome } from './connection.ts';
import { createSimRuntimeCallHelpers, programOfSimContainer, type SimRuntimeHost } from './runtime-host.ts';

/** `probeMachine` answers for the addresses of other machines. */
export function createSimProber(
  host: SimRuntimeHost,
  clock: Clock,
  probeMachine?: (target: ProbeTarget) => SimProbeOutcome | undefined,
): Prober {
  const { take } = createSimRuntimeCallHelpers(host, clock);
  return {
    async probe(target, timeoutMs) {
      const outcome = target.type === 'tcp' ? probeMachine?.(target) : undefined;
      if (outcome === 'accepted') return {};
      if (outcome === 'unanswered') {
        await pause(clock, timeoutMs);
        throw new KontikiError('RUNTIME_PROBE', `dial tcp ${target.host}:${target.port}: i/o timeout`, 'later');
      }
      await take(Math.min(host.latency.probe, timeoutMs));
      const sandbox = [...host.sandboxes.values()].find((s) => s.ip === target.host && s.state === 'ready');
      const running = [...host.containers.values()].filter(
        (c) => c.state.sandboxId === sandbox?.id && c.state.state === 'running',
      );
      const answering = running.find((c) => programOfSimContainer(host, c).probe) ?? running[0];
      const refused = new KontikiError(
        'RUNTIME_PROBE',
        `dial tcp ${target.host}:${target.port}: connect: connection refused`,
        'later',
        { code: 'ECONNREFUSED' },
      );
      if (!answering) throw refused;
      const answer = programOfSimContainer(host, answering).probe?.(target) ?? 200;
      if (answer instanceof Error) throw refused;
      if (target.type === 'grpc' && answer !== 200)
        throw new KontikiError('RUNTIME_PROBE', 'service unhealthy (responded with "NOT_SERVING")', 'later');
      return target.type === 'http' ? { status: answer } : {};
    },
  };
}
