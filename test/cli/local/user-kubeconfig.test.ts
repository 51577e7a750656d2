/** Checks that commands choose their credentials by the same rules as kubectl. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { WHY_COMMAND_FLAGS } from '#src/cli/commands/diagnosis/why.ts';
import {
  kubeconfigPathsOf,
  readKubeconfigCredentials,
  resolveUserAndNamespace,
} from '#src/cli/local/user-kubeconfig.ts';
import { readFlags } from '#src/cli/usage.ts';

const folder = mkdtempSync(join(tmpdir(), 'kontiki-user-'));
const own = process.env['KUBECONFIG'];
test.after.always(() => {
  if (own === undefined) delete process.env['KUBECONFIG'];
  else process.env['KUBECONFIG'] = own;
  rmSync(folder, { recursive: true });
});

const file = (name: string, content: object): string => {
  const path = join(folder, name);
  mkdirSync(join(path, '..'), { recursive: true });
  writeFileSync(path, JSON.stringify(content));
  return path;
};
const contexts = file('contexts.yaml', {
  'current-context': 'shop',
  contexts: [{ name: 'shop', context: { cluster: 'east', user: 'jane', namespace: 'shop' } }],
  clusters: [{ name: 'east', cluster: { server: 'https://192.0.2.1:6443/' } }],
});
writeFileSync(join(folder, 'token'), 'of a file\n');
const users = file('users.yaml', {
  'current-context': 'other',
  users: [{ name: 'jane', user: { tokenFile: 'token' } }],
  clusters: [{ name: 'east', cluster: { server: 'https://192.0.2.2:6443' } }],
});
const flags = (...args: string[]) => readFlags(args, WHY_COMMAND_FLAGS, 'any');

test.serial('KUBECONFIG is read as a list of files, and flags take precedence over it', (t) => {
  process.env['KUBECONFIG'] = [contexts, join(folder, 'missing.yaml'), users].join(':');
  const paths = kubeconfigPathsOf(flags()) ?? [];
  t.like(readKubeconfigCredentials(...paths), {
    server: 'https://192.0.2.1:6443',
    token: 'of a file',
    namespace: 'shop',
  });
  t.like(resolveUserAndNamespace(flags()), { namespace: 'shop', user: { server: 'https://192.0.2.1:6443' } });
  t.is(resolveUserAndNamespace(flags('-n', 'mine')).namespace, 'mine');
  t.deepEqual(kubeconfigPathsOf(flags('--kubeconfig', users)), [users]);
  t.deepEqual(resolveUserAndNamespace(flags('--data', 'elsewhere')), { namespace: 'default', user: undefined });
});

test.serial('an incomplete or missing kubeconfig is reported with its path and the reason', (t) => {
  process.env['KUBECONFIG'] = contexts;
  t.throws(() => resolveUserAndNamespace(flags()), { message: /contexts\.yaml cannot be used: it has no user 'jane'/ });
  process.env['KUBECONFIG'] = join(folder, 'missing.yaml');
  t.throws(() => resolveUserAndNamespace(flags()), { message: /missing\.yaml cannot be used: .*ENOENT/ });
});
