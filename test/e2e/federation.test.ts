/** Three one-node clusters form a federation through the CLI, lose one member, and keep committing writes. */
import type { ExecutionContext } from 'ava';

import type { FederationStatus } from '#src/federation/status.ts';
import { eventually, kubectlPath, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

type Status = Extract<FederationStatus, { isMember: true }>;
type Command = (...args: string[]) => Promise<Output>;

function done(t: ExecutionContext, { code, stdout, stderr }: Output, says: RegExp): string {
  t.is(code, 0, stdout + stderr);
  t.regex(stdout, says);
  return stdout.trim();
}

function refused(t: ExecutionContext, { code, stdout, stderr }: Output, why: RegExp): void {
  t.is(code, 1, stdout + stderr);
  t.regex(stderr, why);
}

/** Starts another one-node cluster next to the lab's own. */
async function another(t: ExecutionContext, lab: Lab, number: number): Promise<Command> {
  const data = ['--data', `${lab.data}-${number}`];
  const ports = ['--port', String(lab.port + 4 * number)];
  const up = await lab.tool('up', '--detach', '--nodes', '1', '--runtime', 'process', ...ports, ...data);
  t.is(up.code, 0, up.stdout + up.stderr);
  return (...args) => lab.tool(...args, ...data);
}

const RULE = `
apiVersion: policy.karmada.io/v1alpha1
kind: ClusterPropagationPolicy
metadata: { name: rule }
spec: { resourceSelectors: [{ apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, name: rule }], placement: {} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: rule }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin }
subjects: [{ kind: User, name: eve, apiGroup: rbac.authorization.k8s.io }]
`;

/**
 * Checks that berlin's administrator gets no permissions in amsterdam, and that amsterdam's users see only what they
 * are allowed to see in berlin.
 */
async function meet(
  t: ExecutionContext,
  lab: Lab,
  federation: (at: Command, ...args: string[]) => Promise<Output>,
  { first, second }: Record<'first' | 'second', Command>,
): Promise<void> {
  const berlin = ['--kubeconfig', `${lab.data}-1/kubeconfig`];
  await eventually('berlin has the kinds of the federation', 30_000, async () => {
    const { code } = await lab.execWith(RULE, 'kubectl', ...berlin, 'apply', '-f', '-');
    return code === 0;
  });
  const refusal = await eventually('amsterdam refuses', 30_000, async () => {
    const { stdout } = await lab.kubectl(...berlin, 'get', 'clusterresourcebinding', '-o', 'json');
    return /'(kontiki federation accept clusterrolebindings[^']*)' there/.exec(stdout)?.[1];
  });
  const mayRule = async (): Promise<string> =>
    (await lab.kubectl('auth', 'can-i', '*', '*', '--as', 'eve')).stdout.trim();
  t.is(await mayRule(), 'no');
  done(
    t,
    await federation(first, ...refusal.split(' ').slice(2)),
    /clusterrolebindings of cluster berlin are accepted/,
  );
  await eventually('its administrator has allowed it', 30_000, async () => (await mayRule()) === 'yes');
  done(t, await federation(first, 'refuse', 'clusterrolebindings', '--from', 'berlin'), /no longer accepted/);
  await eventually('and takes it back', 30_000, async () => (await mayRule()) === 'no');

  const command = ['--command', '--', 'sh', '-c', 'echo here is berlin; exec sleep 600'];
  const run = await lab.kubectl(...berlin, 'run', 'talk', '--image', 'kontiki/demo', ...command);
  t.is(run.code, 0, run.stderr);
  const far = `/apis/cluster.karmada.io/v1alpha1/clusters/berlin/proxy`;
  const there = ['--server', `https://127.0.0.1:${lab.port}${far}`];
  await eventually('a Pod of berlin, seen from amsterdam', 60_000, async () => {
    const { stdout } = await lab.kubectl(...there, 'get', 'pod', 'talk', '-o', 'jsonpath={.status.phase}');
    return stdout === 'Running';
  });
  t.regex((await lab.kubectl(...there, 'logs', 'talk')).stdout, /here is berlin/);
  const inside = await lab.kubectl(...there, 'exec', 'talk', '--', 'sh', '-c', 'echo inside; exit 3');
  t.deepEqual([inside.code, inside.stdout], [3, 'inside\n'], inside.stderr);
  refused(t, await lab.kubectl(...there, 'get', 'secrets'), /visitor:amsterdam.* cannot list resource "secrets"/);
  refused(t, await lab.kubectl(...there, 'delete', 'pod', 'talk'), /cannot delete resource "pods"/);
  refused(
    t,
    await lab.kubectl(...there, '--as', 'dora', 'get', 'pods'),
    /Forbidden.*accept users --from amsterdam --name dora/s,
  );
  const grant = ['create', 'rolebinding', 'dora', '--clusterrole', 'edit', '--user', 'dora'];
  t.is((await lab.kubectl(...berlin, ...grant)).code, 0);
  done(t, await federation(second, 'accept', 'users', '--from', 'amsterdam', '--name', 'dora'), /are accepted/);
  const own = await lab.kubectl(...there, '--as', 'dora', 'get', 'secrets', '-o', 'name');
  t.is(own.code, 0, own.stderr);
  await eventually('logs of all clusters', 30_000, async () =>
    (await first('logs', '--all-clusters')).stdout.includes('berlin:talk/talk  here is berlin'),
  );
}

needs('kubectl', kubectlPath !== undefined)(
  'clusters join a federation, the others keep writing when one is stopped, and one leaves',
  async (t) => {
    t.timeout(600_000);
    const lab = await createQuickLab({ runtime: 'process', nodes: 1 });
    try {
      t.is((await lab.up()).code, 0);
      const first: Command = lab.kontiki;
      const second = await another(t, lab, 1);
      const third = await another(t, lab, 2);
      const federation = (at: Command, ...args: string[]): Promise<Output> => at('federation', ...args);
      const statusAt = async (at: Command): Promise<Status> =>
        JSON.parse((await federation(at, 'status', '--json')).stdout) as Status;

      done(t, await federation(first, 'status'), /belongs to no federation/);
      refused(t, await federation(first, 'invite'), /belongs to no federation/);
      done(t, await federation(first, 'init', 'world', '--as', 'amsterdam', '--region', 'eu'), /first cluster/);
      refused(t, await federation(first, 'init', 'other'), /belongs to the federation world already/);
      const invitation = done(t, await federation(first, 'invite'), /^federation1\.\S+@\S+:\d+$/m);
      done(t, await federation(second, 'join', invitation, '--as', 'berlin'), /berlin belongs to the federation world/);
      refused(t, await federation(third, 'join', invitation, '--as', 'cairo'), /was for one cluster/);
      // Any cluster may invite, not only the leader.
      const next = done(t, await federation(second, 'invite'), /^federation1/);
      refused(t, await federation(third, 'join', next, '--as', 'berlin'), /has a cluster 'berlin' already/);
      done(t, await federation(third, 'join', next, '--as', 'cairo', '--zone', 'c'), /cairo belongs/);
      const whole = await eventually('three voters that are up', 30_000, async () => {
        const status = await statusAt(second);
        return status.mayFail === 1 && status.members.length === 3 && status;
      });
      t.like(whole, { federation: 'world', self: 'berlin', leader: 'amsterdam' });
      t.like(
        whole.members.find(({ name }) => name === 'cairo'),
        { zone: 'c', isVoter: true, isUp: true },
      );
      const told = await eventually('what amsterdam has room for', 30_000, async () =>
        (await statusAt(third)).members.find(({ name, capacity }) => name === 'amsterdam' && capacity !== undefined),
      );
      t.true((told.capacity?.allocatable.cpuMillis ?? 0) > 0);
      // Each cluster stores the other clusters' certificates locally. They are not part of the shared state.
      const others = 'fieldSelector=metadata.name!=kontiki-federation-clusters';
      const objects = await lab.kubectl('get', '--raw', `/api/v1/configmaps?${others}`);
      t.notRegex(objects.stdout, /federation/, 'the Kubernetes API shows nothing of it');

      await meet(t, lab, federation, { first, second });

      // Stop the whole cluster that leads the federation.
      t.is((await first('stop', 'n1')).code, 0);
      await eventually('another cluster leads', 30_000, async () => {
        const { leader } = await statusAt(second);
        return leader !== undefined && leader !== 'amsterdam';
      });
      // The stopping cluster hands over leadership before it exits.
      await eventually('its link has closed, and it was heard before', 30_000, async () => {
        const { lastHeardMs } = (await statusAt(second)).members.find(({ name }) => name === 'amsterdam') ?? {};
        return (lastHeardMs ?? 0) > 0;
      });
      done(t, await federation(second, 'place', '--region', 'europe'), /region europe/);
      await eventually('the others have what was written', 30_000, async () =>
        (await statusAt(third)).members.some(({ name, region }) => name === 'berlin' && region === 'europe'),
      );
      t.is((await first('start', 'n1')).code, 0);
      await eventually('the lost cluster has it, too', 30_000, async () =>
        (await statusAt(first)).members.some(({ name, region }) => name === 'berlin' && region === 'europe'),
      );
      done(t, await federation(third, 'leave'), /cairo has left/);
      done(t, await federation(third, 'status'), /belongs to no federation/);
      t.is((await statusAt(first)).members.length, 2);
      const atThird = ['--kubeconfig', `${lab.data}-2/kubeconfig`];
      await eventually('what the federation has made in cairo is gone', 30_000, async () => {
        const { code, stdout } = await lab.kubectl(...atThird, 'get', 'clusters.cluster.karmada.io', '-o', 'name');
        return code === 0 && stdout === '';
      });
    } finally {
      await lab.close();
    }
  },
);
