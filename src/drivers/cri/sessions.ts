/** exec and attach: containerd returns a loopback URL at which it speaks the remote command protocol over SPDY/3.1. */
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import type { Socket } from 'node:net';
import type { ExecSession, OutputStream } from '#src/base/ports/runtime.ts';
import { createSpdyConnection, type SpdyConnection, type SpdyStream } from '#src/base/spdy/spdy.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isContainerProcess, killContainerProcess } from '../engines/container-processes.ts';

const OPEN_MS = 30_000;
const KILLED = 137;

/** The streaming protocol of Kubernetes clients. The exit code is in the last message of the `error` stream. */
const PROTOCOL = 'v4.channel.k8s.io';

async function dial(url: string): Promise<{ connection: SpdyConnection; socket: Socket }> {
  const socket = await new Promise<Socket>((resolve, reject) => {
    const headers = { connection: 'Upgrade', upgrade: 'SPDY/3.1', 'x-stream-protocol-version': PROTOCOL };
    const sent = request(url, { method: 'POST', headers, agent: false, timeout: OPEN_MS });
    sent.once('upgrade', (_response, raw, head) => {
      if (head.length > 0) raw.unshift(head);
      resolve(raw as Socket);
    });
    sent.once('response', (response) => {
      response.resume();
      reject(
        new KontikiError('RUNTIME_REFUSED', `the engine refuses a stream: status ${response.statusCode}`, 'later'),
      );
    });
    sent.once('timeout', () => sent.destroy(new Error('no answer')));
    sent.once('error', (error) =>
      reject(new KontikiError('RUNTIME_UNAVAILABLE', `the engine's streams: ${errorMessageOf(error)}`, 'later', error)),
    );
    sent.end();
  });
  socket.setTimeout(0);
  const connection = createSpdyConnection({
    role: 'client',
    transport: {
      write: (bytes) => socket.write(bytes),
      drained: () => new Promise((resolve) => void socket.once('drain', resolve).once('close', resolve)),
      pause: () => void socket.pause(),
      resume: () => void socket.resume(),
      end: () => void socket.end(),
    },
    onStream: (stream) => stream.reset('the engine opens no streams'),
    onClose: () => void socket.destroy(),
  });
  socket.on('data', (chunk: Buffer) => connection.receive(chunk));
  socket.on('error', () => undefined); // A `close` event follows every error.
  socket.once('close', () => connection.close('the engine cut the stream'));
  return { connection, socket };
}

export async function openCriStreamSession(
  url: string,
  options: { tty: boolean; stdin: boolean; onCancel: () => void },
): Promise<ExecSession> {
  const { connection } = await dial(url);
  const open = (streamtype: string): SpdyStream => connection.open(new Map([['streamtype', streamtype]]));
  const error = open('error');
  const stdin = options.stdin ? open('stdin') : undefined;
  const stdout = open('stdout');
  const stderr = options.tty ? undefined : open('stderr');
  const resize = options.tty ? open('resize') : undefined;
  let cancelled = false;

  async function exitCode(): Promise<{ exitCode: number }> {
    let text = '';
    try {
      for (let chunk = await error.read(); chunk; chunk = await error.read()) text += Buffer.from(chunk).toString();
    } catch (failure) {
      if (cancelled) return { exitCode: KILLED };
      // containerd may close its connection without ending its streams first.
      if (text === '') throw failure;
    }
    return { exitCode: exitCodeOf(text) };
  }
  const exited = exitCode();
  exited.catch(() => undefined); // The caller receives the error when it awaits `exited`.

  const detach = (): void => {
    cancelled = true;
    connection.close('cancelled');
  };
  const cancel = (): void => {
    if (cancelled) return;
    detach();
    options.onCancel();
  };
  const output: OutputStream = {
    async pump(handle) {
      const read = async (stream: SpdyStream, name: 'stdout' | 'stderr'): Promise<void> => {
        try {
          for (let chunk = await stream.read(); chunk; chunk = await stream.read()) await handle(chunk, name);
        } catch (failure) {
          if (cancelled) return;
          // containerd aborts the output of a command that could not start. `exited` has the reason.
          await exited.catch((reason: unknown) => {
            if (!isKontikiError(reason, 'RUNTIME_START_FAILED')) throw failure;
          });
        }
      };
      try {
        await Promise.all([read(stdout, 'stdout'), ...(stderr ? [read(stderr, 'stderr')] : [])]);
        // The exit message comes after the output, on the same connection.
        await exited.catch(() => undefined);
      } finally {
        connection.close('over');
      }
    },
    cancel,
  };
  return {
    output,
    write: async (chunk) => await stdin?.write(chunk).catch(() => undefined), // Input for a command that has exited is discarded.
    closeStdin: () => stdin?.end(),
    resize: (Width, Height) =>
      void resize?.write(Buffer.from(`${JSON.stringify({ Width, Height })}\n`)).catch(() => undefined), // The session has ended, so there is nothing to resize.
    cancel,
    detach,
    exited,
  };
}

function exitCodeOf(text: string): number {
  if (text === '') return 0;
  const said = JSON.parse(text) as {
    status?: string;
    message?: string;
    details?: { causes?: { reason?: string; message?: string }[] };
  };
  if (said.status === 'Success') return 0;
  const code = said.details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message;
  if (code !== undefined) return Number(code);
  throw new KontikiError('RUNTIME_START_FAILED', said.message ?? text, 'never');
}

/**
 * Kills an exec'd command, which containerd leaves running when its stream is aborted. The process is found among the
 * container's processes by its command line.
 */
export function killExecCommand(containerId: string, mainPid: number, command: string[]): void {
  if (!isContainerProcess(mainPid, containerId)) return;
  let groups: string;
  try {
    groups = readFileSync(`/proc/${mainPid}/cgroup`, 'utf8');
  } catch {
    return; // The container has just exited, and its commands with it.
  }
  const group = /^\d+:(?:[^:]*memory[^:]*|):(\/.*)$/m.exec(groups)?.[1];
  const found = ['/sys/fs/cgroup/memory', '/sys/fs/cgroup'].flatMap((root) => {
    try {
      return readFileSync(`${root}${group}/cgroup.procs`, 'utf8').split('\n').map(Number);
    } catch {
      return []; // The machine uses the other cgroup version.
    }
  });
  for (const pid of new Set(found)) {
    try {
      const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').slice(0, -1);
      if (pid !== mainPid && pid > 1 && words.join('\0') === command.join('\0')) killContainerProcess(pid, containerId);
    } catch {
      // The process has already exited.
    }
  }
}
