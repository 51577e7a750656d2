/** Permission checks for approving and signing CertificateSigningRequests. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Fields, Json } from '../requests/case.ts';
import { IDENTITIES, RUN } from './identities.ts';
import {
  SETTLE_MS,
  make,
  must,
  play,
  send,
  type Answered,
  type Questions,
  type Server,
  type Request,
} from './server.ts';
import { CSRS, personWith, requestsOf, rule, signingRequest } from './objects.ts';

export async function certificates(server: Server) {
  const GROUP = 'certificates.k8s.io';
  const SIGNER = 'example.com/own';
  const CLIENT = 'kubernetes.io/kube-apiserver-client';
  const requests = ['', '/approval', '/status'].map((one) => `certificatesigningrequests${one}`);
  const writer = async (name: string, verb?: string, signer?: string) => {
    const leave = verb === undefined ? [] : [rule(GROUP, ['signers'], [verb], { resourceNames: [signer] })];
    return requestsOf(await personWith(server, name, [rule(GROUP, requests, ['create', 'patch']), ...leave]));
  };
  const people = {
    'without leave': await writer('csr'),
    'with approve': await writer('approver', 'approve', SIGNER),
    'with approve for the domain': await writer('approver-domain', 'approve', 'example.com/*'),
    'with approve for another signer': await writer('approver-other', 'approve', 'example.com/other'),
    'with sign': await writer('signer', 'sign', SIGNER),
    'with sign for another signer': await writer('signer-other', 'sign', 'example.com/other'),
  };
  const decided = (type: string) => ({ status: { conditions: [{ type, status: 'True' }] } });
  const open = `${CSRS}/${RUN}-open`;
  const approved = `${CSRS}/${RUN}-approved`;
  for (const name of ['open', 'approved'])
    await make(server, CSRS, signingRequest(`${RUN}-${name}`, '/CN=jane', SIGNER));
  await must(server, { method: 'PATCH', path: `${approved}/approval`, body: decided('Approved') });
  await sleep(SETTLE_MS);
  const signed = { status: { certificate: server.plain.options.ca!.toString('base64') } };
  const ask = (subject: string, signer: string) =>
    people['without leave'].post(CSRS, signingRequest(RUN, subject, signer));
  const rows: Questions = {
    'a request for a client certificate': ask('/CN=jane', CLIENT),
    'a request for system:masters': ask('/O=system:masters/CN=jane', CLIENT),
    'a request for system:masters as the second group': ask('/O=a/O=system:masters/CN=jane', CLIENT),
    'a request for system:masters to another signer': ask('/O=system:masters/CN=jane', SIGNER),
    'a request for the controller manager': ask('/CN=system:kube-controller-manager', CLIENT),
    'a request of the admin of a namespace': requestsOf(IDENTITIES.admin).post(
      CSRS,
      signingRequest(RUN, '/CN=jane', CLIENT),
    ),
  };
  for (const [title, { patch }] of Object.entries(people)) {
    rows[`${title}: approves`] = patch(`${open}/approval`, decided('Approved'));
    rows[`${title}: denies`] = patch(`${open}/approval`, decided('Denied'));
    rows[`${title}: signs`] = patch(`${approved}/status`, signed);
  }
  // These writes may be accepted yet have no effect, so check the returned object.
  const effect = async (title: string, request: Request, hasEffect: (stored: Json) => boolean): Promise<Answered> => {
    const { status, body } = await send(server, request);
    return [title, { verdict: status < 300 && hasEffect(body) ? 'allowed' : 'refused', why: '' }];
  };
  const { 'without leave': anybody, 'with sign': signer, 'with approve': approver } = people;
  const isDecided = ({ status }: Json) => status?.conditions?.length > 0;
  const isSigned = ({ status }: Json) => status?.certificate !== undefined;
  const create = (spec?: Fields, more?: Fields) =>
    anybody.post(CSRS, { ...signingRequest(RUN, '/CN=jane', CLIENT, spec), ...more });
  const seen = await Promise.all([
    effect('who may sign approves by the status', signer.patch(`${open}/status`, decided('Approved')), isDecided),
    effect('who may approve signs by the approval', approver.patch(`${approved}/approval`, signed), isSigned),
    effect('a request comes approved', create({}, decided('Approved')), isDecided),
    effect('a request names another sender', create({ username: 'boss' }), ({ spec }) => spec.username === 'boss'),
    effect(
      'a request gets another signer later',
      anybody.patch(approved, { spec: { signerName: CLIENT } }),
      ({ spec }) => spec.signerName === CLIENT,
    ),
  ]);
  return [...(await play(server, rows)), ...seen];
}
