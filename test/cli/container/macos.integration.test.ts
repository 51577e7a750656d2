/** Tests the CLI on macOS, simulated only by overriding process.platform. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';

const MAIN = fileURLToPath(import.meta.resolve('#src/main.ts'));
const AS_MACOS = "data:text/javascript,Object.defineProperty(process,'platform',{value:'darwin'})";

for (const [args, message] of [
  [['up'], /install and start Docker Desktop or Colima/],
  [['up', '--host', '127.0.0.1'], /a node that other machines join needs Linux/],
  [['join', 'token@127.0.0.1:1'], /a node that joins other machines needs Linux/],
] as const)
  test(`kontiki ${args.join(' ')} on macOS without an engine reports what is needed, and creates nothing`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-macos-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const data = join(folder, 'data');
    const { status, stderr } = spawnSync(process.execPath, ['--import', AS_MACOS, MAIN, ...args, '--data', data], {
      env: { ...process.env, DOCKER_HOST: `unix://${folder}/none.sock` },
      encoding: 'utf8',
    });
    t.is(status, 1);
    t.regex(stderr, message);
    t.false(existsSync(data));
  });
