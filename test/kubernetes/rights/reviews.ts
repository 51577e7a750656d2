/**
 * Checks every verb on every resource, and non-resource paths, with SubjectAccessReviews, and that real list requests
 * agree with the reviews.
 */
import type { Json } from '../requests/case.ts';
import { IDENTITIES, OTHER, OWN, RBAC } from './identities.ts';
import { inTurns, must, play, type Answered, type Questions, type Server } from './server.ts';
import { pathOf } from './objects.ts';

/** Verbs that discovery does not list, because they do not correspond to requests of their own. */
const UNLISTED = [
  ...['users', 'groups'].map((resource) => ['', resource, false, ['impersonate']]),
  ['', 'serviceaccounts', true, ['impersonate']],
  [RBAC, 'roles', true, ['bind', 'escalate']],
  [RBAC, 'clusterroles', true, ['bind', 'escalate']],
  ['certificates.k8s.io', 'signers', false, ['approve', 'sign', 'attest']],
  ['certificates.k8s.io', 'certificatesigningrequests/nodeclient', false, ['create']],
  ['certificates.k8s.io', 'certificatesigningrequests/selfnodeclient', false, ['create']],
  ...['metrics', 'stats', 'log', 'pods'].map((one) => ['', `nodes/${one}`, false, ['get']]),
].map(([group, name, namespaced, verbs]) => ({ group, name, namespaced, verbs }));

const PATHS = `/ /api /api/v1 /apis /apis/apps/v1 /version /version/ /healthz /healthz/ping /livez /livez/ping /readyz
  /readyz/ping /openapi/v2 /openapi/v3 /metrics /metrics/slis /logs /debug/pprof/ /flagz /statusz /openid/v1/jwks
  /.well-known/openid-configuration /prometheus/api/v1/query /cluster/v1/snapshot /ui/api/members`.split(/\s+/);

export async function discover(server: Server) {
  const { groups } = await must(server, { path: '/apis' });
  const versions = ['v1', ...groups.map(({ preferredVersion }: Json) => preferredVersion.groupVersion)];
  const lists = await inTurns(versions, async (groupVersion) => {
    const { resources } = await must(server, { path: pathOf(groupVersion, '').slice(0, -1) });
    const group = groupVersion === 'v1' ? '' : groupVersion.split('/')[0];
    return resources.map(({ name, namespaced, verbs }: Json) => ({ group, groupVersion, name, namespaced, verbs }));
  });
  return lists.flat().filter(({ group }) => !group.startsWith('rights-'));
}

export const fullName = ({ group, name }: Json) => (group === '' ? name : name.replace(/^[^/]+/, `$&.${group}`));
const placesOf = ({ namespaced }: Json) =>
  namespaced ? { 'own namespace': OWN, 'other namespace': OTHER, 'all namespaces': '' } : { cluster: '' };

/**
 * Runs the reviews. Each title has the form `WHO: VERB WHAT (WHERE)`, so that differences of one identity and resource
 * are printed on one line.
 */
export async function reviews(server: Server, { all }: Json) {
  const questions: [title: string, spec: object][] = [];
  for (const [identity, who] of Object.entries(IDENTITIES)) {
    for (const kind of [...all, ...UNLISTED])
      for (const [place, namespace] of Object.entries(placesOf(kind)))
        for (const verb of kind.verbs) {
          const [resource, subresource] = kind.name.split('/');
          const isOfOne = subresource !== undefined || !['list', 'watch', 'create', 'deletecollection'].includes(verb);
          const name = isOfOne ? 'unused' : undefined;
          const resourceAttributes = { group: kind.group, resource, subresource, namespace, verb, name };
          questions.push([`${identity}: ${verb} ${fullName(kind)} (${place})`, { ...who, resourceAttributes }]);
        }
    for (const path of PATHS)
      for (const verb of ['get', 'post'])
        questions.push([`${identity}: ${verb} ${path} (path)`, { ...who, nonResourceAttributes: { path, verb } }]);
  }
  const path = pathOf('authorization.k8s.io/v1', 'subjectaccessreviews');
  return await inTurns(questions, async ([title, spec]): Promise<Answered> => {
    const { status } = await must(server, { method: 'POST', path, body: { spec } });
    return [title, { verdict: status.allowed ? 'allowed' : 'refused', why: '' }];
  });
}

export async function lists(server: Server, { shared }: Json) {
  const rows: Questions = {};
  for (const [identity, who] of Object.entries(IDENTITIES))
    for (const kind of shared.filter(({ verbs }: Json) => verbs.includes('list')))
      for (const [place, namespace] of Object.entries(placesOf(kind))) {
        const path = `${pathOf(kind.groupVersion, kind.name, namespace)}?limit=1`;
        rows[`${identity}: list ${fullName(kind)} (${place})`] = { who, path };
      }
  return await play(server, rows);
}
