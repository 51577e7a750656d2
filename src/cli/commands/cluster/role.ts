/**
 * `kontiki role server|agent`: turns this machine's node into a server or an agent. Its Pods keep running, and it keeps
 * its name and Pod address range. A server that becomes an agent gives up its copy of the state and all keys. An agent
 * needs a join token to become a server, since it has none of the cluster's keys.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { hasHttpStatus } from '#src/base/http-errors.ts';
import { FORMER_INCARNATION_FILE } from '#src/cluster/identity.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { KontikiError } from '#src/base/errors.ts';
import { fetchAllNodeStatuses, requestWithFailover } from '#src/local/admin.ts';
import { nodeApiUrl, clusterFileLayoutOf, readClusterTopology, type ClusterFileLayout } from '#src/local/layout.ts';
import {
  type JoinTarget,
  MEMBERSHIP_FILES,
  configureStoppedNodeToJoin,
  readNodeIdentityFile,
} from '../../machine/anew.ts';
import { removeJoinTokenFromSettings } from '../../machine/settings-file.ts';
import { startNode } from '../../machine/start.ts';
import { requireSupervisor, settingsFileOf, whileNodeStopped } from '../../machine/supervisor.ts';
import { NODE_DATA_FLAG, readFlags, requireSubcommand, readTextFlag, UsageError } from '../../usage.ts';
import { parseJoinTarget, readJoinTarget } from './join.ts';
import { checkJoinToken } from '#src/cluster/join.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { withAccessOutlasting } from '../../members/removal-access.ts';

const TIMEOUT_MS = 20_000;
const TOKEN_SECONDS = 3600;

export const NODE_ROLE_FLAGS = { data: NODE_DATA_FLAG } as const;

type Role = 'server' | 'agent';

export async function nodeRoleCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const role = requireSubcommand(given, ['server', 'agent']);
  const flags = readFlags(rest, NODE_ROLE_FLAGS, 'optional');
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
  const identity = readNodeIdentityFile(layout);
  if ((identity.role ?? 'server') === role) throw new UsageError(`${identity.nodeName} is ${named(role)} already`);
  const supervisor = await requireSupervisor(layout.directory);
  const file = settingsFileOf(supervisor);
  const [target] = flags.positionals;
  const joining =
    target === undefined ? await ownToken(layout, role) : joiningOf(await readJoinTarget(target, process.stdin));
  if (target !== undefined) await requireGoodToken(joining, role);
  if (role === 'agent') await endMembership(layout, identity.nodeName);
  await whileNodeStopped(supervisor, async () => {
    await configureStoppedNodeToJoin({ directory: layout.directory, file }, role, joining);
    if (role === 'server')
      await writePrivateFileAtomically(join(layout.directory, FORMER_INCARNATION_FILE), `${identity.incarnation}\n`);
    for (const name of MEMBERSHIP_FILES) rmSync(join(layout.directory, name), { recursive: true, force: true });
  });
  await startNode(supervisor).catch((error: unknown) => {
    console.error(
      `  ! ${identity.nodeName} is not in the cluster now: fix the following, then run 'kontiki up'; its containers keep running`,
    );
    throw error;
  });
  await removeJoinTokenFromSettings(file);
  console.log(`  ${identity.nodeName} is ${named(role)} now; its containers kept running`);
  return 0;
}

/**
 * Validates the join token before anything is changed, because a node whose token is rejected later would be left
 * outside its cluster.
 */
export async function requireGoodToken(joining: JoinTarget, role: Role): Promise<void> {
  await checkJoinToken({ ...joining, http: createHttp(), crypto: createCrypto(), clock: createClock() }, role).catch(
    (error: unknown) => {
      // A server of an earlier release lacks the route, or takes the request for a malformed one.
      if (!hasHttpStatus(error, 400, 404)) throw error;
    },
  );
}

const named = (role: Role): string => (role === 'agent' ? 'an agent' : 'a server');

function joiningOf(target: string): JoinTarget {
  const { token, host, port } = parseJoinTarget(target);
  return { server: `https://${host}:${port}`, token };
}

/** Creates a join token for this node and picks another server to rejoin through. @throws CLI_ROLE. */
async function ownToken(layout: ClusterFileLayout, role: Role): Promise<JoinTarget> {
  if (role === 'server')
    throw new UsageError(
      "an agent needs a join token to become a server: add TOKEN@HOST:PORT, as 'kontiki token create --once' on a server prints it",
    );
  const shape = readClusterTopology(layout);
  const { answers } = await fetchAllNodeStatuses(layout, shape);
  const other = shape.nodes.slice(1).find(({ name }) => answers.has(name));
  if (other === undefined)
    throw new KontikiError(
      'CLI_ROLE',
      'no other server answers, and an agent needs one; let another server join first',
      'later',
    );
  const body = { lifeSeconds: TOKEN_SECONDS, once: true, role };
  const request = { method: 'POST', path: '/cluster/v1/join-tokens', body, timeoutMs: TIMEOUT_MS };
  const { token } = (await requestWithFailover(layout, shape, request)) as { token: string };
  return { server: nodeApiUrl(other), token };
}

/**
 * Removes this node from the Raft membership. The request is rejected, with nothing changed, if the remaining voters
 * would not form a quorum.
 */
async function endMembership(layout: ClusterFileLayout, name: string): Promise<void> {
  const body = { action: 'remove', name, force: true };
  const request = { method: 'POST', path: '/cluster/v1/members', body, timeoutMs: TIMEOUT_MS };
  await withAccessOutlasting(layout, name, (access) =>
    requestWithFailover(access, readClusterTopology(layout), request),
  );
}
