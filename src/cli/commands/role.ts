/**
 * `kontiki role server|agent`: makes the node of this machine a server or an agent. Its Pods run on, and it keeps its name and its range
 * of Pod addresses. A server gives up its copy of the state and all keys; an agent needs a token, since it has no key of the cluster.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { FORMER } from '#src/cluster/identity.ts';
import { writeClusterFile } from '#src/host/cluster-files.ts';
import { Fault, isFault } from '#src/base/fault.ts';
import { askAll, askAny } from '../local/admin.ts';
import { addressOf, layoutOf, readCluster, type Layout } from '../local/layout.ts';
import { identityIn, type Joining, OF_MEMBERSHIP, prepareJoin } from '../machine/anew.ts';
import { forgetToken } from '../machine/settings-file.ts';
import { startNode } from '../machine/start.ts';
import { requireSupervisor, settingsFileOf, whileStopped } from '../machine/supervisor.ts';
import { NODE_DATA_FLAG, readFlags, taskOf, textFlag, UsageError } from '../usage.ts';
import { targetFrom, targetIn } from './join.ts';
import { checkToken } from '#src/cluster/join.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';

const TIMEOUT_MS = 20_000;
const TOKEN_SECONDS = 3600;

export const FLAGS = { data: NODE_DATA_FLAG } as const;

type Role = 'server' | 'agent';

export async function roleCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const role = taskOf(given, ['server', 'agent']);
  const flags = readFlags(rest, FLAGS, 'optional');
  const layout = layoutOf(textFlag(flags, 'data', ''));
  const identity = identityIn(layout);
  if ((identity.role ?? 'server') === role) throw new UsageError(`${identity.nodeName} is ${named(role)} already`);
  const supervisor = await requireSupervisor(layout.directory);
  const file = settingsFileOf(supervisor);
  const [target] = flags.positionals;
  const joining =
    target === undefined ? await ownToken(layout, role) : joiningOf(await targetFrom(target, process.stdin));
  if (target !== undefined) await requireGoodToken(joining, role);
  if (role === 'agent') await endMembership(layout, identity.nodeName);
  await whileStopped(supervisor, async () => {
    await prepareJoin({ directory: layout.directory, file }, role, joining);
    if (role === 'server') await writeClusterFile(join(layout.directory, FORMER), `${identity.incarnation}\n`);
    for (const name of OF_MEMBERSHIP) rmSync(join(layout.directory, name), { recursive: true, force: true });
  });
  await startNode(supervisor).catch((error: unknown) => {
    console.error(
      `  ! ${identity.nodeName} is not in the cluster now: fix the following, then run 'kontiki up'; its containers keep running`,
    );
    throw error;
  });
  await forgetToken(file);
  console.log(`  ${identity.nodeName} is ${named(role)} now; its containers kept running`);
  return 0;
}

/** Before anything is changed: a node whose token is refused later is out of its cluster. */
async function requireGoodToken(joining: Joining, role: Role): Promise<void> {
  await checkToken({ ...joining, http: createHttp(), crypto: createCrypto(), clock: createClock() }, role).catch(
    (error: unknown) => {
      // A server of an earlier release does not know the question.
      if (!isFault(error, 'CLUSTER_JOIN_REFUSED') || error.message.includes('(401)')) throw error;
    },
  );
}

const named = (role: Role): string => (role === 'agent' ? 'an agent' : 'a server');

function joiningOf(target: string): Joining {
  const { token, host, port } = targetIn(target);
  return { server: `https://${host}:${port}`, token };
}

/** A token for this node, and another server that lets it in. Faults: CLI_ROLE. */
async function ownToken(layout: Layout, role: Role): Promise<Joining> {
  if (role === 'server')
    throw new UsageError(
      "an agent needs a join token to become a server: add TOKEN@HOST:PORT, as 'kontiki token create --once' on a server prints it",
    );
  const shape = readCluster(layout);
  const { answers } = await askAll(layout, shape);
  const other = shape.nodes.slice(1).find(({ name }) => answers.has(name));
  if (other === undefined)
    throw new Fault(
      'CLI_ROLE',
      'no other server answers, and an agent needs one; let another server join first',
      'later',
    );
  const body = { lifeSeconds: TOKEN_SECONDS, once: true, role };
  const request = { method: 'POST', path: '/cluster/v1/join-tokens', body, timeoutMs: TIMEOUT_MS };
  const { token } = (await askAny(layout, shape, request)) as { token: string };
  return { server: addressOf(other), token };
}

/** Refused when the other voters would be no quorum; then nothing was changed. */
async function endMembership(layout: Layout, name: string): Promise<void> {
  const body = { action: 'remove', name, force: true };
  await askAny(layout, readCluster(layout), {
    method: 'POST',
    path: '/cluster/v1/members',
    body,
    timeoutMs: TIMEOUT_MS,
  });
}
