/** Runs `kontiki lab --target local` in a network namespace of the test. */
import { dirname, join } from 'node:path';
import test from 'ava';
import { createLab } from '#test/support/lab.ts';
import { folder, removeFolder } from './play.ts';

const machine = await createLab({ runtime: 'process', nodes: 3 });
export const clusterFolder = join(dirname(machine.data), 'story');
test.after.always(removeFolder);
test.after.always(() => machine.close());

export async function labOnProcesses(...args: string[]): Promise<{ code: number | null; text: string }> {
  const target = ['--target', 'local', '--seeds', '1', '--data', clusterFolder, '--port', `${machine.port}`];
  const { code, stdout, stderr } = await machine.tool('lab', ...args, ...target, '--quiet', '--findings', folder);
  return { code, text: stdout + stderr };
}
