/**
 * Runs a user's command inside the container that hosts the nodes, and starts that container if necessary.
 * command-table.ts says which commands run there.
 */
import { randomUUID } from 'node:crypto';
import { basename, dirname, join, posix, resolve } from 'node:path';
import { Writable } from 'node:stream';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { describeLocalCluster } from '../../local/cluster-list.ts';
import { writeClusterStoppedMarker } from '../../local/down-notice.ts';
import { abortOnInterrupt } from '../../local/interruption.ts';
import { hasKubectl, HOW_TO_GET_KUBECTL } from '#src/local/kubectl.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, readNodeContainerInfo } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { type FlagTable, readFlags } from '../../usage.ts';
import { connectToContainerEngine } from '../../container/engine.ts';
import { execAndCaptureOutput, startProgramInContainer } from '../../container/exec.ts';
import { ensurePortForwarder, waitForPortForwarderExit } from '../../container/forwarder.ts';
import { nodeContainerImage } from '../../container/image.ts';
import {
  findNodeContainer,
  hasPodContainers,
  killNodeContainer,
  type NodeContainer,
  runningNodeContainerImage,
  startNodeContainer,
  stopNodesAndRemovePods,
} from '../../container/node-container.ts';
import { type ContainerRouting, rewriteArgsForContainer } from '../../container/routing.ts';
import { runKontikiInContainer } from '../../container/run-inside.ts';

/**
 * Runs a command in the nodes' container and returns its exit code. `flags` contains the flags of all the command's
 * usage forms.
 */
export async function runCommandInNodeContainer(
  directory: string,
  { command, routing, args, flags }: { command: string; routing: ContainerRouting; args: string[]; flags: FlagTable },
): Promise<number> {
  const { values, positionals } = readFlags(args, flags, command === 'down' ? 0 : 'any');
  const layout = clusterFileLayoutOf(directory);
  if (command === 'down') {
    await writeClusterStoppedMarker(layout);
    const code = await stopClusterInContainer(layout, { keep: values['keep'] === true });
    await writeClusterStoppedMarker(layout);
    return code;
  }
  const container = await findNodeContainer(await connectToContainerEngine(), layout, readNodeContainerInfo(layout));
  const inside = [
    command,
    ...rewriteArgsForContainer(routing, args, { outside: directory, inside: container.directory }),
  ];
  const needsNodes = routing.containerOf === 'cluster' && routing.needsNodes;
  if (needsNodes && (await runningNodeContainerImage(container)) === undefined) {
    const stopped = `no node runs, because their container ${container.name} is stopped; 'kontiki up' starts the cluster`;
    // With `--json` or the `start` command, a stopped container causes only a warning. With `--json`, scripts read the
    // nodes' state from the output. With `start`, one node may be a complete cluster, as after a recovery.
    if (command !== 'start' && values['json'] !== true) throw new KontikiError('CLI_NO_ANSWER', stopped, 'later');
    console.error(withUserInvocation(`  ! ${stopped}`));
  }
  if (command === 'doctor' && !hasKubectl()) console.error(`  ! kubectl not found; ${HOW_TO_GET_KUBECTL}`);
  const wasRunning = await ensureRunning(container);
  const staysRunning = wasRunning || command === 'start';
  try {
    if (!wasRunning && staysRunning && (await hasPodContainers(container))) await stopNodesAndRemovePods(container);
    if (staysRunning) await ensurePortForwarder(layout);
    if (command === 'check') return await runKontikiInContainer(container, inside, { signal: abortOnInterrupt() });
    if (command === 'report') return await runWithOutput(container, inside, positionals[0]);
    if (command !== 'snapshot') return await runKontikiInContainer(container, inside);
    const [, file] = positionals;
    if (file !== undefined && pathExistsOrThrow(file) && (await prepareOutputFile(file)).isPlain)
      throw new KontikiError('CLI_FILE_EXISTS', `${resolve(file)} already exists; name another file`, 'never');
    return await runWithOutput(container, inside, file);
  } finally {
    if (!staysRunning) await killNodeContainer(container);
  }
}

export async function stopClusterInContainer(
  layout: ClusterFileLayout,
  options: { keep: boolean; isQuiet?: boolean },
): Promise<number> {
  const engine = await connectToContainerEngine();
  const record = readNodeContainerInfo(layout);
  try {
    return await stopContainerCluster(await findNodeContainer(engine, layout, record), options);
  } catch (error) {
    // If the container's volume is missing, no node is running, since a container engine never removes a volume that a
    // container uses. If the user has switched engines, though, the cluster may still run on the old engine.
    if (!isKontikiError(error, 'CLI_NO_VOLUME') || record.engine !== engine.where) throw error;
    console.log(
      withUserInvocation(
        `  ${describeLocalCluster(layout.directory)}: no node was running\n  ! ${errorMessageOf(error)}`,
      ),
    );
    return 0;
  }
}

/** Starts the container, without its nodes, if it is not running. Returns true if it was already running. */
async function ensureRunning(container: NodeContainer): Promise<boolean> {
  if ((await runningNodeContainerImage(container)) !== undefined) return true;
  const image = nodeContainerImage(container.engine);
  await image.ensure((doing) => console.error(`  ${doing}`));
  await startNodeContainer(container, image.name);
  return false;
}

/**
 * Implements `kontiki down` for nodes in a container, and returns the exit code. With `keep`, the container keeps
 * running, because the Pod network is inside it. With `isQuiet`, only errors are printed.
 */
export async function stopContainerCluster(
  container: NodeContainer,
  { keep, isQuiet = false }: { keep: boolean; isQuiet?: boolean },
): Promise<number> {
  const wasRunning = (await runningNodeContainerImage(container)) !== undefined;
  if (!wasRunning && (keep || !(await hasPodContainers(container)))) {
    if (!isQuiet) console.log(`  ${describeLocalCluster(container.layout.directory)}: no node was running`);
    return 0;
  }
  await ensureRunning(container);
  const stdout = isQuiet ? new Writable({ write: (_chunk, _encoding, done) => done() }) : process.stdout;
  const code = await runKontikiInContainer(
    container,
    ['down', '--data', container.directory, ...(keep ? ['--keep'] : [])],
    {
      stdout,
    },
  );
  if (keep) return code;
  await killNodeContainer(container);
  if (wasRunning) await waitForPortForwarderExit(container.layout);
  return code;
}

/**
 * Runs a command that writes `file` and possibly other files next to it, and copies these files from the container to
 * the host. Without `file`, the command chooses a name in the working directory.
 */
async function runWithOutput(container: NodeContainer, args: string[], file: string | undefined): Promise<number> {
  const { engine, name } = container;
  const folder = `/tmp/${randomUUID()}`;
  const target = file === undefined ? process.cwd() : dirname(resolve(file));
  // Fail before running the command if the file cannot be written. If the output is a pipe, it must receive only the
  // file and none of the messages.
  const isPlain = file === undefined || (await prepareOutputFile(file)).isPlain;
  const inside = file === undefined ? args : args.with(args.lastIndexOf(file), posix.join(folder, basename(file)));
  await execAndCaptureOutput(engine, name, { command: ['mkdir', '-m', '700', folder] });
  try {
    const stdout = isPlain ? process.stdout : process.stderr;
    const code = await runKontikiInContainer(container, inside, {
      workingDir: folder,
      paths: { [folder]: target },
      stdout,
    });
    const list = ['sh', '-c', 'for file in * .[!.]*; do [ ! -f "$file" ] || printf "%s/" "$file"; done'];
    const written = (await execAndCaptureOutput(engine, name, { command: list, workingDir: folder }))
      .toString()
      .split('/');
    for (const one of written.slice(0, -1))
      if (isPlain || one === basename(file)) await copyOut(container, posix.join(folder, one), join(target, one));
    return code;
  } finally {
    await execAndCaptureOutput(engine, name, { command: ['rm', '-r', folder] });
  }
}

async function copyOut({ engine, name }: NodeContainer, inside: string, file: string): Promise<void> {
  const output = await prepareOutputFile(file, { isSecret: true });
  await output.write(async (write) => {
    const session = await startProgramInContainer(engine, name, { command: ['cat', inside] });
    await session.output.pump((chunk, stream) => (stream === 'stdout' ? write(chunk) : undefined));
    if ((await session.exited).exitCode !== 0)
      throw new KontikiError('CLI_CONTAINER', `${file} could not be copied from the container ${name}`, 'later');
  });
}
