/**
 * Test fixture: the volume processes of three nodes, which the tests of a file share one after another, because
 * starting a process takes longer than most tests.
 */
import test, { type ExecutionContext } from 'ava';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { hasCapability, isPrivilegedRoot } from '#test/support/privileges.ts';
import { needs } from '../support/needs.ts';
import { VolumeWorld, type VolumeNode } from './process-world.ts';

export const real = needs(
  missingHere() ?? 'root, FUSE and loop devices',
  missingHere() === undefined && isPrivilegedRoot,
  {
    serial: true,
  },
);

/** In some containers root lacks the capability to grow a mounted file system. */
export const MAY_GROW = hasCapability('SYS_RESOURCE');

let shared: Promise<VolumeWorld> | undefined;
const end = async (): Promise<void> => {
  const ending = shared;
  shared = undefined;
  await (await ending)?.end();
};
test.after.always('the processes end', end);

/**
 * Runs a scenario on the named nodes, after starting those that are not running. Each scenario needs its own volume
 * names, because a volume without a record stays on its node for a while. Only the last scenario may hand over to
 * another program, since a test cannot kill a process that it has not started.
 */
export async function inWorld(
  t: ExecutionContext,
  names: readonly string[],
  story: (...nodes: VolumeNode[]) => Promise<void>,
): Promise<void> {
  const world = await (shared ??= VolumeWorld.start('n1', 'n2', 'n3'));
  const nodes = names.map((name) => world.nodes.find((node) => node.name === name)!);
  try {
    await Promise.all(nodes.filter(({ isRunning }) => !isRunning).map((node) => node.start()));
    await story(...nodes);
  } catch (error) {
    // End the shared processes, so that this failure does not fail the next test too.
    await end();
    throw error;
  } finally {
    const said = world.nodes.filter((node) => node.said !== '').map((node) => `${node.name}: ${node.said}`);
    if (said.length > 0) t.log(said.join('\n'));
    for (const node of world.nodes) node.said = '';
  }
  const isShared = [...world.records.values()].some((record) => record.shared);
  if (isShared) return;
  t.deepEqual(world.left(), [], 'nothing is left mounted');
  world.records.clear();
  world.tellAll();
}
