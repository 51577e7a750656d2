/** Tests the advice that commands give when no node answers. */
import test from 'ava';
import { noNodeRespondsError } from '#src/local/admin.ts';
import { clusterFileLayoutOf, type ClusterTopology } from '#src/local/layout.ts';

test("the advice to start a stopped server names the user's data directory", (t) => {
  const nodes = [{ name: 'a', apiPort: 6443, peerPort: 6444 }];
  const shape: ClusterTopology = { version: 1, sharedPort: 0, runtime: 'auto', nodes, partial: true };
  const { message } = noNodeRespondsError(clusterFileLayoutOf('/srv/node'), shape);
  t.regex(message, /'kontiki up --data \/srv\/node' on this machine/);
});
