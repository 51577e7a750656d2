/** Tests how `kontiki down` inside a node's container detects that stopping the node also stops the container. */
import test from 'ava';
import { isContainerMainProcess } from '#src/cli/commands/node/own-container.ts';

const SERVER = ['server', '--data', '/var/lib/kontiki', '--config', '/etc/kontiki/node.yaml'];
const NODE = ['/usr/lib/kontiki/bin/node', '--max-semi-space-size=8', '/usr/lib/kontiki/app/main.js', ...SERVER];

for (const [title, first, node, want] of [
  ['the command of the image', ['/sbin/docker-init', '--', '/usr/bin/kontiki', ...SERVER], NODE, true],
  ['a shell that has started a node', ['/sbin/docker-init', '--', 'bash'], NODE, false],
  ['another command', ['/sbin/docker-init', '--', '/usr/bin/kontiki', 'server', '--data', '/other'], NODE, false],
  ["a container in the host's PID namespace", ['/usr/bin/containerd-shim-runc-v2', '-namespace', 'moby'], NODE, true],
  ['the first process of a machine', ['/sbin/init', 'splash'], NODE, false],
  ['a node that has exited', ['/sbin/docker-init', '--', '/usr/bin/kontiki', ...SERVER], [], false],
] as const)
  test(`isContainerMainProcess decides whether a node is its container's main process: ${title}`, (t) =>
    t.is(isContainerMainProcess(first, node), want));
