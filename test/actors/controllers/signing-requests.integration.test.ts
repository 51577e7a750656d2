/** Tests CertificateSigningRequests with real certificates: approval permissions, signing and expiry. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { createControllers } from '#actors/controllers/controllers.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { CertificateSigningRequest } from '#src/api/objects/access.ts';
import { SIGNING_REQUESTS } from '#src/api/resources.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { Identity } from '#src/client/client.ts';
import { certificateExpiryMs, readSigningRequest } from '#src/base/signing-request.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { CLOCK_TRUSTED_AFTER_MS } from '#src/base/stored-time.ts';

const HOUR_MS = 3_600_000;
const CLIENT = 'kubernetes.io/kube-apiserver-client';
const KUBELET = 'kubernetes.io/kube-apiserver-client-kubelet';
const NODE: Identity = { user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] };

const read = (name: string): string =>
  readFileSync(new URL(`../../fixtures/signing-requests/${name}.pem`, import.meta.url), 'utf8');
const derOf = (pem: string): Uint8Array => Uint8Array.fromBase64(pem.replaceAll(/-----.*-----|\s/g, ''));
const textOf = (base64: string | undefined): string => new TextDecoder().decode(Uint8Array.fromBase64(base64 ?? ''));

async function lab() {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'clients', validityDays: 3650 });
  const plane = await controlPlane(
    {},
    { signRequest: async (request) => await crypto.signRequest(authority, request) },
  );
  plane.controllers.start(1);
  await plane.pass(1_000);
  const { admin, registry } = plane;
  return {
    ...plane,
    crypto,
    authority,
    get: async (name: string) => await plane.run(admin.get<CertificateSigningRequest>(SIGNING_REQUESTS, name)),
    async ask(name: string, signerName: string, spec: object = {}, identity?: Identity): Promise<string> {
      const request = new TextEncoder().encode(read(name)).toBase64();
      const usages = ['digital signature', 'client auth'];
      const object = { metadata: { name }, spec: { request, signerName, usages, ...spec } } as KubeObject;
      const client = identity === undefined ? admin : registry.clientFor(identity);
      try {
        await plane.run(client.create(SIGNING_REQUESTS, object));
      } catch (error) {
        if (isApiError(error)) return error.message;
        throw error;
      }
      await plane.pass(1_000);
      return 'asked';
    },
    /** Approves a request as `kubectl certificate approve` does. */
    async approve(name: string, identity?: Identity, type = 'Approved', looksMax = 1000): Promise<string> {
      const known = await plane.run(admin.get<CertificateSigningRequest>(SIGNING_REQUESTS, name));
      const conditions = [{ type, status: 'True', reason: 'KubectlApprove', message: 'by hand' }];
      const object = { ...known, status: { ...known.status, conditions } };
      const client = identity === undefined ? admin : registry.clientFor(identity);
      try {
        await plane.run(client.update(SIGNING_REQUESTS, object, { subresource: 'approval' }));
      } catch (error) {
        if (isApiError(error)) return error.message;
        throw error;
      }
      // Real signatures take real time, which virtual time does not wait for.
      for (let look = 0; type === 'Approved' && look < looksMax; look += 1) {
        await new Promise((resolve) => setTimeout(resolve, 1));
        await plane.pass(10);
        const { status } = await plane.run(admin.get<CertificateSigningRequest>(SIGNING_REQUESTS, name));
        if (status?.certificate || status?.conditions?.some((one) => one.type === 'Failed')) break;
      }
      return 'approved';
    },
  };
}

test('an approved CertificateSigningRequest is signed with the requested expirationSeconds', async (t) => {
  const l = await lab();
  t.is(await l.ask('jane', CLIENT, { expirationSeconds: 7200 }), 'asked');
  t.is((await l.get('jane')).status?.certificate, undefined, 'not before it is approved');
  t.is(await l.approve('jane'), 'approved');
  const pem = textOf((await l.get('jane')).status?.certificate);
  const facts = l.crypto.describeCertificate(pem);
  t.like(facts, { commonName: 'jane', issuerCommonName: 'clients' });
  t.deepEqual(facts.organizations, ['dev', 'ops']);
  t.true(await l.crypto.verifyCertificate(pem, l.authority.certificatePem, Date.now()));
  t.true(Math.abs(facts.notAfterMs - Date.now() - 2 * HOUR_MS) < 60_000);
  t.is(certificateExpiryMs(pem), facts.notAfterMs);
  const keyUsage = '551d0f';
  t.true(derOf(pem).toHex().includes(keyUsage));
  await l.ask('rsa', CLIENT, { usages: ['client auth'] });
  await l.approve('rsa');
  t.false(
    derOf(textOf((await l.get('rsa')).status?.certificate))
      .toHex()
      .includes(keyUsage),
    'none is none',
  );
});

test('a CertificateSigningRequest for system:masters is rejected, and approval needs permission for the specific signer', async (t) => {
  const l = await lab();
  t.regex(await l.ask('masters', CLIENT), /signer with system:masters group is not allowed/);
  t.is(await l.ask('jane', CLIENT), 'asked');
  const someone = { user: 'eve', groups: ['system:authenticated'] };
  const binding = (name: string, rules: object[]): KubeObject[] =>
    [
      { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRole', metadata: { name }, rules },
      {
        apiVersion: 'rbac.authorization.k8s.io/v1',
        kind: 'ClusterRoleBinding',
        metadata: { name },
        roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name },
        subjects: [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'eve' }],
      },
    ] as unknown[] as KubeObject[];
  const give = async (name: string, rule: object): Promise<void> => {
    const group = { group: 'rbac.authorization.k8s.io', version: 'v1' };
    const [role, bound] = binding(name, [{ apiGroups: ['certificates.k8s.io'], ...rule }]);
    await l.run(l.admin.create({ ...group, resource: 'clusterroles' }, role!));
    await l.run(l.admin.create({ ...group, resource: 'clusterrolebindings' }, bound!));
  };
  await give('updates', { resources: ['certificatesigningrequests/approval'], verbs: ['update'] });
  t.regex(await l.approve('jane', someone), /user not permitted to approve requests with signerName/);
  await give('approves', { resources: ['signers'], resourceNames: ['kubernetes.io/*'], verbs: ['approve'] });
  t.is(await l.approve('jane', someone), 'approved');
});

test("a node's CertificateSigningRequest for its own name is auto-approved, and one for another node's name is rejected", async (t) => {
  const l = await lab();
  t.is(await l.ask('node', KUBELET, {}, NODE), 'asked');
  // Keys are parsed in background threads, which can be slow on a busy machine.
  const endMs = Date.now() + 20_000;
  while (Date.now() < endMs && (await l.get('node')).status?.certificate === undefined) {
    await new Promise((resolve) => setTimeout(resolve, 1));
    await l.pass(10);
  }
  t.like((await l.get('node')).status?.conditions, [{ type: 'Approved', reason: 'AutoApproved' }]);
  t.is(l.crypto.describeCertificate(textOf((await l.get('node')).status?.certificate)).commonName, 'system:node:n1');
  await l.run(l.admin.delete(SIGNING_REQUESTS, 'node'));
  t.regex(await l.ask('node', KUBELET, {}, { ...NODE, user: 'system:node:n2' }), /can only create a node CSR with CN=/);
});

test('a CertificateSigningRequest that its signer rejects gets the Failed condition with the reason, written only once', async (t) => {
  const l = await lab();
  await l.ask('serving', KUBELET);
  await l.approve('serving');
  t.like((await l.get('serving')).status?.conditions?.at(-1), {
    type: 'Failed',
    reason: 'SignerValidationFailure',
    message: 'DNS subjectAltNames are not allowed',
  });
  const { proposed } = l.replica.counts;
  await l.pass(600_000);
  t.is(l.replica.counts.proposed, proposed);
  await l.ask('rsa', 'example.com/other');
  await l.approve('rsa', undefined, 'Approved', 30);
  t.is((await l.get('rsa')).status?.certificate, undefined, 'the signer of somebody else');
});

test('a CertificateSigningRequest is deleted after a day if pending, and after an hour if decided', async (t) => {
  const l = await lab();
  await l.ask('jane', CLIENT);
  await l.ask('rsa', CLIENT);
  await l.approve('rsa', undefined, 'Denied');
  const names = async () => (await l.run(l.admin.list(SIGNING_REQUESTS))).items.map(({ metadata }) => metadata?.name);
  await l.pass(HOUR_MS - 120_000);
  t.deepEqual(await names(), ['jane', 'rsa']);
  await l.pass(180_000);
  t.deepEqual(await names(), ['jane']);
  // Closing the controllers makes the simulated day pass quickly, because their informers restart their watches every
  // few minutes.
  l.controllers.close();
  await l.pass(23 * HOUR_MS);
  t.deepEqual(await names(), ['jane']);
  const { admin: client, clock, log } = l;
  const next = createControllers({ client, clock, log, random: createSimRandom(createPrng(9)) });
  next.warm();
  next.start(1);
  await l.pass(1_000);
  t.deepEqual(await names(), ['jane'], 'a process that has just started does not trust its clock yet');
  await l.pass(CLOCK_TRUSTED_AFTER_MS);
  t.deepEqual(await names(), []);
});

test('readSigningRequest parses a request written by openssl, and returns undefined for a truncated one', (t) => {
  t.deepEqual(readSigningRequest(read('serving')), {
    commonName: 'system:node:n1',
    organizations: ['system:nodes'],
    dnsNames: ['n1'],
    ipAddresses: ['10.0.0.1', 'fd00:0:0:0:0:0:0:1'],
    emailAddresses: [],
    uris: [],
  });
  const der = derOf(read('jane'));
  for (let length = 0; length < der.length; length += 1) {
    const cut = `-----BEGIN CERTIFICATE REQUEST-----\n${der.subarray(0, length).toBase64()}\n-----END CERTIFICATE REQUEST-----\n`;
    t.is(readSigningRequest(cut), undefined);
  }
});

test('readSigningRequest decodes an organization encoded as BMPString, and rejects UniversalString', (t) => {
  const element = (tag: string, content: string): string =>
    `${tag}${(content.length / 2).toString(16).padStart(2, '0')}${content}`;
  const requestOf = (tag: string, name: string): string => {
    const organization = element('30', `${element('06', '55040a')}${element(tag, name)}`);
    const subject = element('30', element('31', organization));
    const request = element(
      '30',
      element('30', `${element('02', '00')}${subject}${element('30', '')}${element('a0', '')}`),
    );
    return `-----BEGIN CERTIFICATE REQUEST-----\n${Uint8Array.fromHex(request).toBase64()}\n-----END CERTIFICATE REQUEST-----\n`;
  };
  const wide = Buffer.from('system:masters', 'utf16le').swap16().toString('hex');
  t.deepEqual(readSigningRequest(requestOf('1e', wide))?.organizations, ['system:masters']);
  t.is(readSigningRequest(requestOf('1c', wide)), undefined);
});
