/**
 * Starts a companion that the node does not trust: confined if the node is root, and with a bounded channel in any
 * case. On a machine that does not allow confinement it runs as root, and the node has a problem that says why.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { CompanionConfinement, HelperProcess } from '#src/base/ports/companions.ts';
import type { ProblemKind, Problems } from '#src/base/ports/problems.ts';
import { unrefClock } from '../clock.ts';
import { CHANNEL_ENCODING_VARIABLE, CHANNEL_VALUES_VARIABLE, openChannelToCompanion } from './channel.ts';
import {
  COMPANION_USER_IDS,
  compileCacheFor,
  environmentPaths,
  findConfinementObstacle,
  inheritedEnvironment,
  isRootWithOtherUsers,
  programPaths,
  raiseOomScore,
} from './confinement.ts';
import { killCompanionLeftovers } from './leftovers.ts';
import {
  CONFINEMENT_PLAN_VARIABLE,
  type ConfinementPlan,
  NODE_CHANNEL_DESCRIPTOR,
  REFUSAL_DESCRIPTOR,
} from './plan.ts';
import { closeSharedLog, type SharedLog, syncSharedLog } from './shared-log.ts';

const UNCONFINED: ProblemKind = {
  part: 'confinement',
  effect: 'The Ingress proxy, the federation relay and telemetry run as root, so a flaw in one exposes the cluster.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
};

const LOG_UNSHARED: ProblemKind = {
  part: 'access-log',
  effect: 'New lines are missing from that log, or it is not rotated.',
  remedy: 'Check the free space. The log must be a regular file.',
};
const LEFTOVERS: ProblemKind = {
  part: 'confinement',
  effect: 'An earlier proxy, relay or telemetry process has left processes running, so it may have been taken over.',
  remedy: 'Restart the machine.',
  afterMs: 0,
};

/** The default time between asking a helper process to exit and killing it. */
export const END_MS_USUAL = 15_000;
const LOG_POLL_MS = 1000;
/** How long the last output of a process that has exited is awaited. */
const LINGER_MS = 1000;

export interface CompanionLaunch {
  /** The flags of Node. */
  flags: string[];
  command: string;
  folder: string | undefined;
  /** The environment, unless the process is confined. */
  env: NodeJS.ProcessEnv;
  hasBytes: boolean;
  /** The time that the process has to exit. What it leaves running has as long. */
  endMsMax?: number | undefined;
  onMessage: (message: unknown) => void;
}

export interface SpawnedCompanion {
  child: ChildProcess;
  send: HelperProcess['send'];
  disconnect: () => void;
  /** Says why the node has killed the process, if it has. */
  whyKilled?: () => string | undefined;
}

/** The pids of this process's confined children. */
const current = new Set<number>();

export function createUntrustedSpawner(options: {
  directory: string;
  main: string;
  problems?: Problems;
  standIn?: string;
}): (launch: CompanionLaunch, confinement: CompanionConfinement) => SpawnedCompanion {
  const { directory, main, problems, standIn } = options;
  /** Why an earlier process failed to confine itself. Its successors do not try. */
  let refusal: string | undefined;

  function canConfine(): boolean {
    if (!isRootWithOtherUsers()) return false;
    const obstacle = refusal ?? findConfinementObstacle();
    if (obstacle !== undefined) problems?.failed(UNCONFINED, obstacle);
    return obstacle === undefined;
  }

  function spawnConfined(launch: CompanionLaunch, needs: CompanionConfinement, env: NodeJS.ProcessEnv): ChildProcess {
    const { flags, command, folder } = launch;
    assert(folder !== undefined, `the confined process '${command}' has no folder`);
    const userId = COMPANION_USER_IDS[needs.user];
    const log = needs.log && {
      path: join(directory, `${needs.log.name}.log`),
      link: join(folder, `${needs.log.name}.log`),
      bytesMax: needs.log.bytesMax,
      userId,
    };
    const ofNode = (needs.reads ?? []).map((name) => join(directory, name));
    const plan: ConfinementPlan = {
      userId,
      hasLowPorts: needs.hasLowPorts === true,
      dataDirectory: directory,
      folder,
      readable: [...programPaths(), ...environmentPaths(), ...ofNode, ...(standIn === undefined ? [] : [standIn])],
      links: log === undefined ? {} : { [log.path]: log.link },
      compileCache: compileCacheFor(userId),
      arguments: [...flags, standIn ?? main, command],
    };
    const stopLog = log && keepLogShared(log, problems);
    const child = spawn(process.execPath, [...flags, main, command], {
      stdio: ['ignore', 'ignore', 'pipe', 'pipe', 'pipe'],
      env: { ...inheritedEnvironment(), ...env, [CONFINEMENT_PLAN_VARIABLE]: JSON.stringify(plan) },
    });
    // The descriptor closes at the exec, so the confined program cannot ask to be run as root.
    child.stdio?.[REFUSAL_DESCRIPTOR]?.on('data', (text) => (refusal = String(text))).on('error', () => undefined);
    if (stopLog !== undefined) child.once('close', stopLog).once('error', stopLog);
    endLeftoversAround(child, { userId, folder, graceMs: launch.endMsMax ?? END_MS_USUAL }, problems);
    return child;
  }

  return (launch, confinement) => {
    const encoding = launch.hasBytes ? 'bytes' : 'json';
    const env = { [CHANNEL_ENCODING_VARIABLE]: encoding, [CHANNEL_VALUES_VARIABLE]: '1' };
    const child = canConfine()
      ? spawnConfined(launch, confinement, env)
      : spawn(process.execPath, [...launch.flags, standIn ?? main, launch.command], {
          stdio: ['ignore', 'ignore', 'pipe', 'pipe'],
          cwd: launch.folder,
          env: { ...launch.env, ...env },
        });
    if (child.pid !== undefined) raiseOomScore(child.pid, confinement.user);
    // A process that could not be started for lack of descriptors has no channel. Its `error` event follows.
    const socket = child.stdio?.[NODE_CHANNEL_DESCRIPTOR] as Socket | undefined;
    if (!socket) return { child, send: () => undefined, disconnect: () => undefined };
    let whyKilled: string | undefined;
    const send = openChannelToCompanion(socket, encoding, {
      message: launch.onMessage,
      broken(why) {
        whyKilled = why;
        child.kill('SIGKILL');
      },
    });
    // What a taken-over process has started may hold these open, and the exit would never be reported.
    child.once('exit', () => unrefClock.after(LINGER_MS, () => child.stdio.forEach((stream) => stream?.destroy())));
    return { child, send, disconnect: () => socket.destroySoon(), whyKilled: () => whyKilled };
  };
}

/** Kills what earlier companions have left, and later what this one leaves. A predecessor first gets time to finish. */
function endLeftoversAround(
  child: ChildProcess,
  { userId, folder, graceMs }: { userId: number; folder: string; graceMs: number },
  problems: Problems | undefined,
): void {
  const { pid } = child;
  if (pid === undefined) return;
  const kill = (): void =>
    void killCompanionLeftovers({ userId, folder, current }).then(
      () => problems?.ended(LEFTOVERS, folder),
      (error: unknown) => problems?.failed(LEFTOVERS, errorMessageOf(error), folder),
    );
  current.add(pid);
  unrefClock.after(graceMs, kill);
  child.once('exit', () => {
    current.delete(pid);
    unrefClock.after(graceMs, kill);
  });
}

/** Offers the log now and after each rotation. Returns the function that stops this. */
function keepLogShared(log: SharedLog, problems: Problems | undefined): () => void {
  const run = (): void => {
    try {
      syncSharedLog(log);
      problems?.ended(LOG_UNSHARED);
    } catch (error) {
      problems?.failed(LOG_UNSHARED, errorMessageOf(error));
    }
  };
  run();
  const loop = createLoop({ clock: unrefClock, run, pauseMs: LOG_POLL_MS });
  loop.start();
  return () => {
    loop.stop();
    closeSharedLog(log); // The loop of a successor offers it again.
    problems?.ended(LOG_UNSHARED);
  };
}
