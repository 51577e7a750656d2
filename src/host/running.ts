/**
 * The lifecycle of a node's process. SIGTERM and SIGINT stop it cleanly, and its containers keep running. A fault that
 * makes it unsafe to continue exits the process with code 1 and one clear log line.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import { causeCodeOf, errorMessageOf, type KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createShutdownStepRunner, TERMINATE_PODS_TIMEOUT_MS } from '#src/node/shutdown-steps.ts';
import { lowerPriorityForShutdown } from './low-priority.ts';

/**
 * The deadline from the signal to the exit, even if something hangs. It is well before `kontiki down` (STOP_GRACE_MS)
 * or a supervisor kills this process.
 */
const STOP_DEADLINE_MS = 15_000;
/** The time allowed for a leadership transfer, including the new leader's first entry. */
const HAND_OVER_MS = 4000;
/** The time allowed for saving the code cache, which is a few MB and is written once per release. */
const KEEP_CODE_MS = 5000;
/**
 * A fixed umask, because containers of any user read files that the node writes, so the caller's umask must not apply.
 * Helper processes inherit it. Private files set their own mode.
 */
const UMASK = 0o022;
const CONFIG_EXIT_CODE = 2;
const MISTAKE_EXIT_CODE = 70;

export interface RunningNodeProcess {
  log: Log;
  node: { start(): Promise<void>; stop(options: { isGoingDown: boolean }): Promise<void> };
  /** Called when the node has started. */
  started: () => Promise<void>;
  /** Called first when a stop signal arrives. */
  beginStop?: () => Promise<void>;
  /** Called when the node has stopped. */
  stopped?: () => Promise<void>;
  /** Called with an uncaught exception. Returns true if it stopped only one component, and the others may continue. */
  isSpared?: (error: unknown) => boolean;
}

/**
 * Runs the node until it has stopped, and then exits the process, which its open sockets and files would otherwise keep
 * alive. `make` receives the callback that the node calls when it cannot continue.
 */
export async function runNodeUntilExit(
  log: Log,
  make: (onFatal: (fault: KontikiError) => void) => Promise<Omit<RunningNodeProcess, 'log'>>,
): Promise<never> {
  process.umask(UMASK);
  const finished = Promise.withResolvers<number>();
  const running: RunningNodeProcess = {
    log,
    ...(await make((fault) => {
      log.error(`this node cannot continue: ${fault.message}`, { code: fault.code });
      finished.resolve(1);
    })),
  };
  stopOnSignals(running, finished.resolve);
  // After a bug the state is unknown, so stopping is safer than continuing.
  process.on('uncaughtException', (error) => {
    if (running.isSpared?.(error)) return;
    log.error(`internal error, the node stops: ${error.stack ?? error.message}`);
    process.exit(MISTAKE_EXIT_CODE);
  });
  // The start is not awaited, because a node that is waiting to join must also stop on a signal.
  running.node.start().then(started, (error: unknown) => {
    log.error(
      `this node cannot start: ${errorMessageOf(error)}${adviceFor(error)}`,
      isKontikiError(error) ? { code: error.code } : {},
    );
    finished.resolve(isKontikiError(error, 'CONFIG_INVALID') ? CONFIG_EXIT_CODE : 1);
  });
  process.exit(await finished.promise);

  async function started(): Promise<void> {
    // Node saves its compile cache only at an orderly exit. After a kill, the next start would spend 70 ms stripping
    // the types again.
    flushCompileCache();
    await running.started();
  }
}

function stopOnSignals(
  { node, log, beginStop, stopped }: RunningNodeProcess,
  finish: (exitCode: number) => void,
): void {
  let isStopping = false;
  const stop = async (signal: string): Promise<void> => {
    // A second stop signal is ignored. npm forwards the signal that the terminal has already sent, and acting on it
    // would stop this node before a new leader is elected.
    if (isStopping) return;
    isStopping = true;
    const beganMs = performance.now();
    const usedBefore = process.cpuUsage();
    const step = createShutdownStepRunner({ clock: createClock(), log });
    const giveUp = (): void => {
      log.error('the shutdown timed out; exiting anyway');
      finish(1);
    };
    let deadline = setTimeout(giveUp, STOP_DEADLINE_MS);
    try {
      // Leadership is handed over before systemd is queried, because that query takes longer than an election.
      await step('transfer leadership', async () => await beginStop?.(), HAND_OVER_MS);
      const isDown = await isGoingDown();
      // The priority is not lowered when the machine is shutting down, because others are then waiting for the Pods to
      // terminate.
      if (!isDown) lowerPriorityForShutdown();
      log.info(
        `stopping on ${signal}${isDown ? '; also terminating all Pods, because this machine is shutting down' : ''}`,
      );
      if (isDown) {
        clearTimeout(deadline);
        deadline = setTimeout(giveUp, STOP_DEADLINE_MS + TERMINATE_PODS_TIMEOUT_MS);
      }
      await node.stop({ isGoingDown: isDown });
      await step('cache compiled JavaScript for a faster next start', async () => await stopped?.(), KEEP_CODE_MS);
      const { user, system } = process.cpuUsage(usedBefore);
      log.debug('exiting', {
        tookMs: Math.round(performance.now() - beganMs),
        cpuMs: Math.round((user + system) / 1000),
      });
      finish(0);
    } catch (error) {
      log.error('failed to shut down cleanly', { error: errorMessageOf(error) });
      finish(1);
    }
  };
  process.on('SIGTERM', () => void stop('SIGTERM'));
  process.on('SIGINT', () => void stop('SIGINT'));
}

/**
 * Advice for a listen error. After a reboot the network may come up late, or the address may have been given to another
 * machine.
 */
const adviceFor = (error: unknown): string =>
  isKontikiError(error, 'NETWORK_LISTEN') && causeCodeOf(error) === 'EADDRNOTAVAIL'
    ? "; this machine does not have that address now: 'ip address' shows those it has"
    : '';

const ANSWER_MS = 2000;
/** The directory that exists if systemd runs the machine (sd_booted(3)). */
const SYSTEMD = '/run/systemd/system';

/**
 * Finds out whether the whole machine is shutting down, or only this program. Without systemd the result is false, and
 * containers keep running, as after any stop of a node.
 */
async function isGoingDown(): Promise<boolean> {
  // The directory is checked first, because spawning a program copies the page tables of this large process.
  if (!existsSync(SYSTEMD)) return false;
  return await new Promise((resolve) => {
    execFile('systemctl', ['is-system-running'], { timeout: ANSWER_MS }, (_error, stdout) =>
      resolve(stdout.trim() === 'stopping'),
    );
  });
}
