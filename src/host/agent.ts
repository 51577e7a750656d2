/**
 * Runs an agent node on a real machine: a process with only the drivers that Pods need.
 * Read next: world.ts, running.ts, in-process-telemetry.ts, src/node/agent/agent.ts.
 */
import { join, resolve } from 'node:path';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { isRootWithOtherUsers } from '#src/drivers/confinement/confinement.ts';
import { createRestartSafeRelay } from '#src/drivers/lasting-relay.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createTcpRelay } from '#src/drivers/relay.ts';
import { createAgent, type AgentNode } from '#src/node/agent/agent.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { writePrivateFileAtomically } from './cluster-files.ts';
import { createCompanionPorts } from './companion-ports.ts';
import { AGENT_STATUS_FILE, saveNodeAddresses } from './last-addresses.ts';
import { startIdleGc } from './idle-gc.ts';
import { runNodeUntilExit } from './running.ts';
import { createInProcessTelemetry } from './in-process-telemetry.ts';
import { announceSuccessorToProxy } from './waiting-proxy.ts';
import { createHostDrivers, logWriterOptions, type NodeProcessOptions } from './world.ts';
import { keepProblemsFileUpdated } from './problems-file.ts';

const STATUS_MS = 1000;

export async function runAgent(options: NodeProcessOptions): Promise<never> {
  const { data, config, logFile } = options;
  const log = createLog({ level: config.logLevel, ...logWriterOptions(logFile) }, config.name);
  return await runNodeUntilExit(log, async (onFatal) => {
    await announceSuccessorToProxy(data);
    const { ports, host } = await createHostDrivers(options, log);
    // Only root can confine a process. Otherwise a separate one would only cost memory.
    const telemetry = isRootWithOtherUsers() ? undefined : createInProcessTelemetry(resolve(data));
    const node = createAgent({
      ports: {
        ...ports,
        relay: createTcpRelay(),
        lastingRelay: createRestartSafeRelay(data),
        ...(telemetry === undefined ? createCompanionPorts(data, log) : { companions: telemetry.companions }),
      },
      host,
      config,
      manifests: () => [],
      onFatal,
    });
    return {
      node,
      ...(telemetry && { isSpared: telemetry.hasFailed }),
      async started() {
        keepProblemsFileUpdated(data, log);
        await options.joined?.(log);
        await saveNodeAddresses(data, config, log);
        keepStatus(data, node, log);
        startIdleGc();
      },
    };
  });
}

/** Writes the agent's status file whenever the status changes. */
function keepStatus(data: string, node: AgentNode, log: Log): void {
  let written = '';
  createLoop({
    clock: unrefClock,
    pauseMs: STATUS_MS,
    async run() {
      const text = JSON.stringify({ ...node.status(), pid: process.pid });
      if (text !== written) await writePrivateFileAtomically(join(data, AGENT_STATUS_FILE), `${text}\n`);
      written = text;
    },
    failed: (error) => log.warn('failed to write the status file of this agent node', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'status-file',
      effect: "'kontiki status' on this machine shows an old state.",
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  }).start(0);
}
