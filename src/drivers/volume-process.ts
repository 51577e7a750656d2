/**
 * Starts the volume process (`kontiki volumes DIR`) detached from the node, and talks to it over its socket with one
 * JSON object per line.
 */
import { spawn } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  statfsSync,
  statSync,
} from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeProcess } from '#src/base/ports/volume-process.ts';
import { BUSY_V8_FLAGS } from './companions.ts';
import { endPodLeases } from './pod-fence/pod-fence.ts';
import { requestVolumeContent } from './volume-content-stream.ts';
import { VOLUME_LISTEN_HOST_ENV } from './volume-network.ts';
import { shortenSocketPath } from './plugins/socket-path.ts';
import { signalUnlessGone } from './system/process-identity.ts';

const START_MS = 20_000;
const KILLED_MS = 10_000;
const POLL_MS = 100;
/** The maximum size of the existing log that is kept when the process starts. */
const LOG_BYTES_MAX = 4 * 1024 * 1024;
const SAID_CHARS_MAX = 500;
const LINE_CHARS_MAX = 16 * 1024 * 1024;

const folderOf = (directory: string): string => join(directory, 'volumes');

/**
 * Creates the node's handle to its volume process. `directory` is the absolute path of the node's data directory. `id`
 * identifies this program (src/host/machine.ts). Without `host`, the process listens for other nodes at all addresses.
 */
export function createVolumeProcess(directory: string, id: string, host?: string): VolumeProcess {
  const folder = folderOf(directory);
  const socketPath = join(folder, 'control.sock');
  const command = [process.execPath, ...BUSY_V8_FLAGS, fileURLToPath(new URL('../main.ts', import.meta.url))] as const;

  /** Spawns the volume process. `ended` returns its error message if it has exited. */
  function start(): { ended: () => string | undefined } {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const logFile = join(folder, 'log');
    const isLong = (statSync(logFile, { throwIfNoEntry: false })?.size ?? 0) > LOG_BYTES_MAX;
    const log = openSync(logFile, isLong ? 'w' : 'a', 0o600);
    const from = statSync(logFile).size;
    const child = spawn(command[0], [...command.slice(1), 'volumes', directory], {
      detached: true,
      stdio: ['ignore', 'ignore', log],
      cwd: '/',
      // The supervisor's notification socket is for the node only, so the volume process does not inherit it.
      env: { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined, [VOLUME_LISTEN_HOST_ENV]: host },
    });
    closeSync(log);
    let ended: string | undefined;
    child.on('error', ({ message }) => (ended = message));
    child.on('exit', (code) => {
      const said = readFileSync(logFile).subarray(from).toString().trim().slice(-SAID_CHARS_MAX);
      ended = said || `it ended with ${code}`;
    });
    child.unref();
    return { ended: () => ended };
  }

  return {
    async *exchange(asked, given) {
      const socket = await dial(join(folder, 'pieces.sock'));
      if (socket === undefined)
        throw new KontikiError(
          'VOLUME_PROCESS',
          'the process that carries the volumes of this node does not run',
          'later',
        );
      return yield* requestVolumeContent(socket, asked, given);
    },
    program: { id, command },
    freeBytes() {
      const { bavail, bsize } = statfsSync(directory);
      return bavail * bsize;
    },
    hasCopy: (id) => existsSync(join(folder, 'copies', id, 'data')),
    async connect(on) {
      let socket = await dial(socketPath);
      // A volume process that is taking over from an older one already holds all volumes but does not listen yet. The
      // node waits for it, because starting a second one would unmount them.
      for (const endMs = performance.now() + START_MS; socket === undefined; socket = await dial(socketPath)) {
        const [pid] = findVolumeProcessIds(directory);
        if (pid === undefined) break;
        if (performance.now() > endMs)
          throw new KontikiError(
            'VOLUME_PROCESS',
            `the process ${pid}, which carries volumes, does not answer`,
            'later',
          );
        await sleep(POLL_MS);
      }
      if (socket === undefined) {
        const { ended } = start();
        for (const endMs = performance.now() + START_MS; socket === undefined; socket = await dial(socketPath)) {
          const why = ended();
          if (why !== undefined) throw new KontikiError('VOLUME_PROCESS', why, 'later');
          if (performance.now() > endMs)
            throw new KontikiError(
              'VOLUME_PROCESS',
              `the process for volumes did not start in ${START_MS / 1000} s`,
              'later',
            );
          await sleep(POLL_MS);
        }
      }
      return linkOf(socket, on);
    },
  };
}

async function dial(path: string): Promise<Socket | undefined> {
  // The path is checked first, because shortening a long path opens its folder, which does not exist before the first
  // start.
  if (!existsSync(path)) return undefined;
  const socket = connect(await shortenSocketPath(path));
  return await new Promise((resolve) => {
    socket.once('connect', () => resolve(socket));
    socket.once('error', () => resolve(undefined));
  });
}

function linkOf(
  socket: Socket,
  on: Parameters<VolumeProcess['connect']>[0],
): Awaited<ReturnType<VolumeProcess['connect']>> {
  let text = '';
  let isClosed = false;
  socket.setEncoding('utf8');
  socket.on('error', () => undefined); // A `close` event follows every error.
  socket.on('close', () => {
    if (!isClosed) on.closed();
  });
  socket.on('data', (chunk: string) => {
    const lines = (text + chunk).split('\n');
    text = lines.pop() ?? '';
    if (text.length > LINE_CHARS_MAX) socket.destroy();
    for (const line of lines) {
      if (line === '') continue;
      let message: unknown;
      try {
        message = JSON.parse(line);
      } catch {
        // The message cannot be parsed. The node reconnects instead of crashing.
        socket.destroy();
        return;
      }
      on.message(message as object);
    }
  });
  return {
    send: (message) => void socket.write(`${JSON.stringify(message)}\n`),
    close() {
      isClosed = true;
      socket.end();
    },
  };
}

/**
 * Stops the volume processes of a node that is permanently taken down, and waits while they unmount their volumes.
 * During an upgrade there are two, and the second may appear while the first exits. A process that does not exit in
 * time is killed; the caller then removes its mounts.
 */
export async function stopVolumeProcess(directory: string, graceMs = START_MS): Promise<void> {
  const asked = new Set<number>();
  const killMs = performance.now() + graceMs;
  for (let pids = findVolumeProcessIds(directory); pids.length > 0; pids = findVolumeProcessIds(directory)) {
    if (performance.now() > killMs + KILLED_MS)
      throw new KontikiError('VOLUME_PROCESS', `the process ${pids[0]}, which carries volumes, does not end`, 'later');
    for (const pid of pids) {
      if (performance.now() > killMs) signalUnlessGone(pid, 'SIGKILL');
      else if (!asked.has(pid)) signalUnlessGone(pid, 'SIGTERM');
      asked.add(pid);
    }
    await sleep(POLL_MS);
  }
  endPodLeases(directory);
}

/**
 * Finds the volume processes by their command line, because a process that has taken over from another has a different
 * pid.
 */
export function findVolumeProcessIds(directory: string): number[] {
  const real = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
  const own = real(directory);
  const pids: number[] = [];
  for (const name of existsSync('/proc') ? readdirSync('/proc') : []) {
    if (!/^\d+$/.test(name)) continue;
    try {
      const words = readFileSync(`/proc/${name}/cmdline`, 'utf8').split('\0');
      const at = words.indexOf('volumes');
      // The directory may have been given through a symbolic link.
      if (at > 0 && words[at + 1]?.startsWith('/') === true && real(words[at + 1]!) === own) pids.push(Number(name));
    } catch {
      // The process has exited in the meantime.
    }
  }
  return pids;
}
