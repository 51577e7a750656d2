/** Measures the processes of a lab's cluster from inside. Call it in the lab's network namespace, where the inspector's port is free. */
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { SHELL_POOL_SIZE_MAX } from '#src/drivers/system/shells.ts';
import { eventually } from '../lab.ts';

const INSPECTOR = 'http://127.0.0.1:9229/json/list';
/** The number of samples. The smallest is used, because a process may be in the middle of a request. */
const SAMPLES = 4;
const SAMPLE_MS = 400;
const PIPES_PER_SHELL = 4;
/** The volume process's threads for writes and syncs (src/drivers/volume-disk.ts), and the descriptors of a thread's event loop. */
const DISK_THREADS_MAX = 2;
const DESCRIPTORS_PER_THREAD = 5;

export interface NodeProcess {
  pid: number;
  /** The node name and its command, such as `n1 server` or `n2 telemetry`. */
  name: string;
}

export interface ProcessUse {
  /** The heap size without compiled code, which grows with use rather than with history. */
  heapKb: number;
  buffersKb: number;
  descriptors: number;
  children: number;
  timers: number;
}

function orNothing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined; // The process has ended.
  }
}

const pids = (): number[] => readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? Number(name) : []));
const fileOf = (pid: number, name: string): string =>
  orNothing(() => readFileSync(`/proc/${pid}/${name}`, 'utf8')) ?? '';
const parentOf = (pid: number): number => Number(fileOf(pid, 'stat').replace(/.*\) /s, '').split(' ')[1]);

/** Returns the node processes of the data directory, and their helper processes. */
export function processesIn(data: string): NodeProcess[] {
  const commandOf = (pid: number): string | undefined => /\/main\.ts\0([^\0]+)/.exec(fileOf(pid, 'cmdline'))?.[1];
  const nodeIn = (pid: number): string | undefined =>
    /^n\d+/.exec(fileOf(pid, 'cmdline').split(`\0${data}/`)[1] ?? '')?.[0];
  return pids().flatMap((pid) => {
    const command = commandOf(pid);
    const node = command && (nodeIn(pid) ?? nodeIn(parentOf(pid)));
    return node === undefined ? [] : { pid, name: `${node} ${command}` };
  });
}

export const descriptorsOf = (pid: number): string[] =>
  readdirSync(`/proc/${pid}/fd`).flatMap((fd) => orNothing(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? []);

/** Returns the command lines of a process's children. For a zombie only the name is available. */
export const childCommandsOf = (pid: number): string[] =>
  pids()
    .filter((other) => parentOf(other) === pid)
    .map((child) => `${child} ${fileOf(child, 'cmdline').replaceAll('\0', ' ') || fileOf(child, 'comm')}`);

const workerThreadsOf = (pid: number): number =>
  readdirSync(`/proc/${pid}/task`).filter((task) => fileOf(pid, `task/${task}/comm`) === 'WorkerThread\n').length;

const socketOf = (pid: number): string => `\0kontiki-life-${pid}`;

/**
 * Runs inside the measured process. It answers each connection with the process's resource use, after a garbage
 * collection.
 */
function serveUse(path: string): void {
  const v8 = process.getBuiltinModule('v8');
  v8.setFlagsFromString('--expose-gc');
  const collect = process.getBuiltinModule('vm').runInNewContext('gc') as () => void;
  const server = process.getBuiltinModule('net').createServer((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', (asked) => {
      const { isCollected, snapshotPath } = JSON.parse(String(asked)) as Question;
      if (isCollected) collect();
      if (snapshotPath !== undefined) v8.writeHeapSnapshot(snapshotPath);
      const spaces = v8.getHeapSpaceStatistics().filter(({ space_name: name }) => !/code|trusted/.test(name));
      const heapKb = spaces.reduce((sum, space) => sum + space.space_used_size, 0) >> 10;
      const timers = process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
      socket.end(JSON.stringify({ heapKb, buffersKb: process.memoryUsage().arrayBuffers >> 10, timers }));
    });
  });
  server.listen(path).unref();
}

interface Question {
  isCollected: boolean;
  snapshotPath?: string | undefined;
}

async function ask(pid: number, question: Question): Promise<ProcessUse> {
  const socket = connect(socketOf(pid));
  socket.write(JSON.stringify(question));
  const inside = (await json(socket)) as Pick<ProcessUse, 'heapKb' | 'buffersKb' | 'timers'>;
  const children = childCommandsOf(pid);
  // The shell pool grows to its limit whenever enough commands happen to overlap, so only shells beyond the limit count.
  const pooled = Math.min(SHELL_POOL_SIZE_MAX, children.filter((line) => /^\d+ \/bin\/sh $/.test(line)).length);
  // Likewise the disk threads, since the one for syncs ends at some time after its last use.
  const threads = Math.min(DISK_THREADS_MAX, fileOf(pid, 'cmdline').includes('\0volumes') ? workerThreadsOf(pid) : 0);
  const descriptors = descriptorsOf(pid).length - PIPES_PER_SHELL * pooled - DESCRIPTORS_PER_THREAD * threads;
  return { ...inside, descriptors, children: children.length - pooled };
}

const serving = new Set<number>();

/** Measures a process. With `snapshotPath` it also writes a heap snapshot, which pauses the process for seconds. */
export async function measureProcess(pid: number, snapshotPath?: string): Promise<ProcessUse> {
  if (!serving.has(pid)) await inject(pid, `(${String(serveUse)})(${JSON.stringify(socketOf(pid))})`);
  serving.add(pid);
  const samples: ProcessUse[] = [];
  for (let sample = 0; sample < SAMPLES; sample += 1) {
    await sleep(SAMPLE_MS);
    // Buffers are freed only after the collection that finds them dead.
    samples.push(await ask(pid, { isCollected: sample < 2 }));
  }
  if (snapshotPath !== undefined) await ask(pid, { isCollected: false, snapshotPath });
  const least = (key: keyof ProcessUse): number => Math.min(...samples.map((sample) => sample[key]));
  return {
    heapKb: least('heapKb'),
    buffersKb: least('buffersKb'),
    descriptors: least('descriptors'),
    children: least('children'),
    timers: least('timers'),
  };
}

const targets = (): Promise<{ webSocketDebuggerUrl: string }[] | undefined> =>
  fetch(INSPECTOR).then(
    async (answer) => (await answer.json()) as { webSocketDebuggerUrl: string }[],
    () => undefined,
  );

/**
 * Runs code in a process through its inspector. The inspector is closed afterwards, because all processes would use the
 * same port.
 */
async function inject(pid: number, code: string): Promise<void> {
  process.kill(pid, 'SIGUSR1');
  const [target] = await eventually(`process ${pid} opens its inspector`, 20_000, targets);
  const socket = new WebSocket(target?.webSocketDebuggerUrl ?? '');
  await once(socket, 'open');
  // The inspector is closed only after this session has ended.
  const expression = `${code}; process.once('SIGUSR2', () => process.getBuiltinModule('inspector').close()); undefined`;
  socket.send(JSON.stringify({ id: 1, method: 'Runtime.evaluate', params: { expression } }));
  await once(socket, 'message');
  socket.close();
  await once(socket, 'close');
  process.kill(pid, 'SIGUSR2');
  await eventually('the port of the inspector is free', 20_000, async () => (await targets()) === undefined);
}
