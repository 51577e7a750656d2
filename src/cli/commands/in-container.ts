/** Runs a command of the user in the nodes' container (container/routing.ts says which), and starts that container if it must. */
import { randomUUID } from 'node:crypto';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { Writable } from 'node:stream';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { isThere } from '#src/host/cluster-files.ts';
import { outputTo } from '#src/host/output-file.ts';
import { noteDown } from '../local/down-notice.ts';
import { untilSignal } from '../local/interruption.ts';
import { type Layout, layoutOf, readContainerRecord } from '../local/layout.ts';
import { asTyped } from '../self.ts';
import { type FlagTable, readFlags } from '../usage.ts';
import { openEngine } from '../container/engine.ts';
import { outputOf, startProgram } from '../container/exec.ts';
import { ensureForwarder, untilForwarderEnds } from '../container/forwarder.ts';
import { nodesImage } from '../container/image.ts';
import {
  findContainer,
  hasPods,
  killContainer,
  type NodeContainer,
  removePods,
  runningImage,
  startContainer,
} from '../container/node-container.ts';
import { argumentsInside } from '../container/routing.ts';
import { runInside } from '../container/run-inside.ts';

/** These wait for nodes that answer. */
const NEED_NODES = ['status', 'check', 'kill-leader', 'start'];

/** `flags` are those of all forms of the command. Returns the exit code. */
export async function runInContainer(
  directory: string,
  { command, args, flags }: { command: string; args: string[]; flags: FlagTable },
): Promise<number> {
  const { values, positionals } = readFlags(args, flags, command === 'down' ? 0 : 'any');
  const layout = layoutOf(directory);
  if (command === 'down') {
    const code = await down(layout, { keep: values['keep'] === true });
    await noteDown(layout);
    return code;
  }
  const container = await findContainer(await openEngine(), layout, readContainerRecord(layout));
  const inside = [command, ...argumentsInside(command, args, { outside: directory, inside: container.directory })];
  if (NEED_NODES.includes(command) && (await runningImage(container)) === undefined) {
    const stopped = `no node runs, because their container ${container.name} is stopped; 'kontiki up' starts the cluster`;
    // Scripts read the state of the nodes as JSON, and after a recovery one node is a whole cluster.
    if (command !== 'start' && values['json'] !== true) throw new Fault('CLI_NO_ANSWER', stopped, 'later');
    console.error(asTyped(`  ! ${stopped}`));
  }
  const wasRunning = await ensureRunning(container);
  const staysRunning = wasRunning || command === 'start';
  try {
    if (!wasRunning && staysRunning && (await hasPods(container))) await removePods(container);
    if (staysRunning) await ensureForwarder(layout);
    if (command === 'check') return await runInside(container, inside, { signal: untilSignal() });
    if (command === 'report') return await runWithOutput(container, inside, positionals[0]);
    if (command !== 'snapshot') return await runInside(container, inside);
    const [, file] = positionals;
    if (file !== undefined && isThere(file) && (await outputTo(file)).isPlain)
      throw new Fault('CLI_FILE_EXISTS', `${resolve(file)} already exists; name another file`, 'never');
    return await runWithOutput(container, inside, file);
  } finally {
    if (!staysRunning) await killContainer(container);
  }
}

async function down(layout: Layout, options: { keep: boolean }): Promise<number> {
  const engine = await openEngine();
  const record = readContainerRecord(layout);
  try {
    return await stopCluster(await findContainer(engine, layout, record), options);
  } catch (error) {
    // An engine removes no volume that a container uses. On another engine the cluster may still run.
    if (!isFault(error, 'CLI_NO_VOLUME') || record.engine !== engine.where) throw error;
    console.log(asTyped(`  no node was running\n  ! ${messageOf(error)}`));
    return 0;
  }
}

/** Starts the container, without nodes, unless it runs. Returns true if it ran before. */
async function ensureRunning(container: NodeContainer): Promise<boolean> {
  if ((await runningImage(container)) !== undefined) return true;
  const image = nodesImage(container.engine);
  await image.ensure((doing) => console.error(`  ${doing}`));
  await startContainer(container, image.name);
  return false;
}

/**
 * `kontiki down`. With `keep` the container runs on, because the network of the Pods is in it. With `isQuiet` it prints only errors.
 * Returns the exit code.
 */
export async function stopCluster(
  container: NodeContainer,
  { keep, isQuiet = false }: { keep: boolean; isQuiet?: boolean },
): Promise<number> {
  const wasRunning = (await runningImage(container)) !== undefined;
  if (!wasRunning && (keep || !(await hasPods(container)))) {
    if (!isQuiet) console.log('  no node was running');
    return 0;
  }
  await ensureRunning(container);
  const stdout = isQuiet ? new Writable({ write: (_chunk, _encoding, done) => done() }) : process.stdout;
  const code = await runInside(container, ['down', '--data', container.directory, ...(keep ? ['--keep'] : [])], {
    stdout,
  });
  if (keep) return code;
  await killContainer(container);
  if (wasRunning) await untilForwarderEnds(container.layout);
  return code;
}

/**
 * For a command that writes `file`, and perhaps others beside it; without `file` it chooses a name in the working directory.
 * It writes them in the container, and they are copied here.
 */
async function runWithOutput(container: NodeContainer, args: string[], file: string | undefined): Promise<number> {
  const { engine, name } = container;
  const folder = `/tmp/${randomUUID()}`;
  const target = file === undefined ? process.cwd() : dirname(resolve(file));
  // Fails before the work if the file cannot be written. A pipe gets only the file itself, and must not get the messages.
  const isPlain = file === undefined || (await outputTo(file)).isPlain;
  const inside = file === undefined ? args : args.with(args.lastIndexOf(file), posix.join(folder, basename(file)));
  await outputOf(engine, name, { command: ['mkdir', '-m', '700', folder] });
  try {
    const stdout = isPlain ? process.stdout : process.stderr;
    const code = await runInside(container, inside, { workingDir: folder, paths: { [folder]: target }, stdout });
    const list = ['sh', '-c', 'for file in * .[!.]*; do [ ! -f "$file" ] || printf "%s/" "$file"; done'];
    const written = (await outputOf(engine, name, { command: list, workingDir: folder })).toString().split('/');
    for (const one of written.slice(0, -1))
      if (isPlain || one === basename(file)) await copyOut(container, posix.join(folder, one), join(target, one));
    return code;
  } finally {
    await outputOf(engine, name, { command: ['rm', '-r', folder] });
  }
}

async function copyOut({ engine, name }: NodeContainer, inside: string, file: string): Promise<void> {
  const output = await outputTo(file, { isSecret: true });
  await output.write(async (write) => {
    const session = await startProgram(engine, name, { command: ['cat', inside] });
    await session.output.pump((chunk, stream) => (stream === 'stdout' ? write(chunk) : undefined));
    if ((await session.exited).exitCode !== 0)
      throw new Fault('CLI_CONTAINER', `${file} could not be copied from the container ${name}`, 'later');
  });
}
