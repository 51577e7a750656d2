/**
 * A small controller for the simulator. A Team has one Secret with its token, and a ConfigMap for each member. With the variable
 * MISTAKE it makes one of the mistakes that teams.yaml looks for.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ControllerContext } from '#src/lab/controllers/simulated/programs.ts';

interface Team extends KubeObject {
  metadata: { name: string; namespace: string; uid: string; resourceVersion: string };
  spec: { size: number };
  status?: { members?: number };
}

const TEAMS = { group: 'example.com', version: 'v1', resource: 'teams' };
const SECRETS = { group: '', version: 'v1', resource: 'secrets' };
const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };
const RETRY_MS = 200;

export default function start({ client, clock, random, env, informer }: ControllerContext): void {
  const mistake = env['MISTAKE'];

  async function reconcile(cached: Team): Promise<void> {
    const { name, namespace } = cached.metadata;
    // A cache can be old. What leads to a deletion is read from the API server.
    const team = mistake === 'trusts-cache' ? cached : await client.get<Team>(TEAMS, name, { namespace });
    const ownerReferences = [{ apiVersion: 'example.com/v1', kind: 'Team', name, uid: team.metadata.uid }];
    const metadata = { namespace, labels: { team: name }, ownerReferences };
    const own = { namespace, labelSelector: `team=${name}` };
    const { items: members } = await client.list(CONFIG_MAPS, own);
    const { items: tokens } = await client.list(SECRETS, own);

    const names = Array.from({ length: team.spec.size }, (_, index) => `${name}-${index}`);
    for (const member of names.filter((one) => !members.some((there) => there.metadata?.name === one)))
      await client.create(CONFIG_MAPS, { metadata: { ...metadata, name: member } }, { namespace });
    for (const { metadata: { name: member = '', uid = '' } = {} } of members)
      if (!names.includes(member)) await client.delete(CONFIG_MAPS, member, { namespace, preconditions: { uid } });

    // With a fixed name, the API server refuses a second token.
    const naming = mistake === 'generated-name' ? { generateName: `${name}-token-` } : { name: `${name}-token` };
    const needsToken = mistake === 'token-with-first-member' ? members.length === 0 : tokens.length === 0;
    const token = { metadata: { ...metadata, ...naming }, stringData: { token: random.uuid() } };
    if (needsToken) await client.create(SECRETS, token, { namespace });

    if (team.status?.members === team.spec.size) return;
    // The resourceVersion keeps a late write from replacing a newer status.
    const body = { metadata: { resourceVersion: team.metadata.resourceVersion }, status: { members: team.spec.size } };
    await client.patch(TEAMS, name, { type: 'merge', body }, { namespace, subresource: 'status' });
  }

  let queue = Promise.resolve();
  const enqueue = ({ namespace, name }: Team['metadata']): void => {
    queue = queue.then(async () => {
      const team = teams.get(namespace, name);
      if (team !== undefined) await reconcile(team).catch(() => clock.after(RETRY_MS, () => enqueue(team.metadata)));
    });
  };
  const teams = informer<Team>(TEAMS, (_type, team, previous) => {
    const isSkipped =
      mistake === 'steps-of-one' && previous !== undefined && Math.abs(team.spec.size - previous.spec.size) > 1;
    if (!isSkipped) enqueue(team.metadata);
  });
}
