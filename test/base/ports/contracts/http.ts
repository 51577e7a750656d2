/** Contract tests that every implementation of the Http port must pass. */
import type { ExecutionContext, TestFn } from 'ava';

import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http, HttpClientIdentity, HttpFetchOptions, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';

export interface HttpSetup {
  crypto: Crypto;
  server: Http;
  client: Http;
  /** The URL at which the client reaches a server on 127.0.0.1. `host` is the host name in that URL. */
  urlOf: (port: number) => string;
  host: string;
  run: <T>(promise: Promise<T>) => Promise<T>;
}

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/** A generous timeout that no test is meant to hit, even on a busy machine. */
const ANSWER_TIMEOUT_MS = 60_000;

export function httpContract(test: TestFn, name: string, make: () => HttpSetup): void {
  async function leaf(
    crypto: Crypto,
    authority: { certificatePem: string; privateKeyPem: string },
    spec: { commonName: string; host?: string },
  ) {
    const keys = await crypto.generateKeyPair();
    const isIp = /^[\d.]+$/.test(spec.host ?? '');
    const certificatePem = await crypto.issueCertificate(authority, {
      publicKeyPem: keys.publicKeyPem,
      commonName: spec.commonName,
      organizations: ['system:masters'],
      ...(spec.host === undefined ? {} : isIp ? { ipAddresses: [spec.host] } : { dnsNames: [spec.host] }),
      usages: ['server', 'client'],
      validityDays: 1,
    });
    return { certificatePem, privateKeyPem: keys.privateKeyPem };
  }

  async function serving(
    t: ExecutionContext,
    setup: HttpSetup,
    handle: (request: HttpRequest, response: HttpResponse) => void,
  ) {
    const { crypto } = setup;
    const authority = await crypto.createAuthority({ commonName: 'serving', validityDays: 1 });
    const clients = await crypto.createAuthority({ commonName: 'clients', validityDays: 1 });
    const own = await leaf(crypto, authority, { commonName: 'kube-apiserver', host: setup.host });
    const server = await setup.run(
      setup.server.serve({
        listen: [{ host: '127.0.0.1', port: 0 }],
        ...own,
        clientAuthorityPem: clients.certificatePem,
        handle,
      }),
    );
    // Closes the server even if an assertion fails, because an open server would keep the test run from exiting.
    t.teardown(() => setup.run(server.close(0)));
    const url = setup.urlOf(server.ports[0] ?? 0);
    const fetch = (path: string, options: Partial<HttpFetchOptions> = {}) =>
      setup.run(
        setup.client.fetch({
          method: 'GET',
          url: url + path,
          authorityPem: authority.certificatePem,
          timeoutMs: ANSWER_TIMEOUT_MS,
          bodyBytesMax: 1e6,
          ...options,
        }),
      );
    return { server, fetch, clients, port: server.ports[0] ?? 0 };
  }

  test(`${name}: a request and its response arrive with method, URL, headers and body unchanged`, async (t) => {
    const setup = make();
    const { server, fetch } = await serving(t, setup, (request, response) => {
      void request.body({ bytesMax: 1000, timeoutMs: ANSWER_TIMEOUT_MS }).then((body) => {
        response.head(201, { 'Content-Type': 'text/plain', 'x-two': ['a', 'b'] });
        response.write(utf8(`${request.method} ${request.url} `));
        response.end(utf8(`${request.headers['x-one']} ${text(body)}`));
      });
    });
    const answer = await fetch('/a/b?c=%20d', { method: 'POST', headers: { 'X-One': '1' }, body: utf8('body') });
    t.is(answer.status, 201);
    t.is(text(answer.body), 'POST /a/b?c=%20d 1 body');
    t.is(answer.headers['content-type'], 'text/plain');
    t.is(answer.headers['x-two'], 'a, b');
    await setup.run(server.close(0));
  });

  test(`${name}: a verified client certificate identifies the client, and an untrusted or missing one leaves it anonymous`, async (t) => {
    const setup = make();
    const { server, fetch, clients } = await serving(t, setup, (request, response) => {
      response.head(200, {});
      response.end(utf8(JSON.stringify(request.client ?? null)));
    });
    const { crypto } = setup;
    t.is(text((await fetch('/')).body), 'null');
    const admin = await leaf(crypto, clients, { commonName: 'kubernetes-admin' });
    const { expiresMs, ...named } = JSON.parse(text((await fetch('/', admin)).body)) as HttpClientIdentity;
    const { fingerprint } = crypto.describeCertificate(admin.certificatePem);
    t.deepEqual(named, { commonName: 'kubernetes-admin', organizations: ['system:masters'], fingerprint });
    // A simulated certificate never expires.
    t.true(expiresMs === undefined || expiresMs > Date.now());
    const others = await crypto.createAuthority({ commonName: 'clients', validityDays: 1 });
    const stranger = await leaf(crypto, others, { commonName: 'kubernetes-admin' });
    t.is(text((await fetch('/', stranger)).body), 'null');
    await setup.run(server.close(0));
  });

  test(`${name}: a running server switches to new certificates, and disconnects clients that are no longer trusted`, async (t) => {
    const setup = make();
    const { crypto, run, client } = setup;
    const gone: string[] = [];
    const { server, clients, fetch, port } = await serving(t, setup, (request, response) => {
      const who = request.client?.commonName ?? 'nobody';
      response.head(200, {});
      response.onClose(() => gone.push(who));
      if (request.url === '/watch') response.write(utf8(who));
      else response.end(utf8(who));
    });
    const anna = await leaf(crypto, clients, { commonName: 'anna' });
    const berta = await leaf(crypto, clients, { commonName: 'berta' });
    const carla = await leaf(crypto, clients, { commonName: 'carla' });
    const watch = async (who: object) => {
      const url = `${setup.urlOf(port)}/watch`;
      const answer = await run(client.open({ method: 'GET', url, timeoutMs: ANSWER_TIMEOUT_MS, ...who }));
      await run(answer.read());
      return answer;
    };
    const watches = [await watch(anna), await watch(berta)];
    server.cut(crypto.describeCertificate(anna.certificatePem).fingerprint);
    await t.throwsAsync(run(watches[0]!.read()), { code: 'HTTP_UNREACHABLE' });
    t.deepEqual(gone, ['anna'], 'others go on');

    const authority = await crypto.createAuthority({ commonName: 'next serving', validityDays: 1 });
    const others = await crypto.createAuthority({ commonName: 'other clients', validityDays: 1 });
    const own = await leaf(crypto, authority, { commonName: 'kube-apiserver', host: setup.host });
    server.renew({ ...own, clientAuthorityPem: clients.certificatePem + others.certificatePem });
    const asked = { authorityPem: authority.certificatePem };
    t.is(text((await fetch('/', { ...asked, ...carla })).body), 'carla');
    const dora = await leaf(crypto, others, { commonName: 'dora' });
    t.is(text((await fetch('/', { ...asked, ...dora })).body), 'dora');
    t.false(gone.includes('berta'), 'her authority is still trusted');
    server.renew({ ...own, clientAuthorityPem: others.certificatePem });
    await t.throwsAsync(run(watches[1]!.read()), { code: 'HTTP_UNREACHABLE' });
    t.is(text((await fetch('/', { ...asked, ...carla })).body), 'nobody');
    t.is(text((await fetch('/', { ...asked, ...dora })).body), 'dora');
  });

  test(`${name}: the client rejects a server signed by another authority, and accepts any server if no authority is given`, async (t) => {
    const setup = make();
    const { server, fetch } = await serving(t, setup, (_request, response) => {
      response.head(200, {});
      response.end();
    });
    const others = await setup.crypto.createAuthority({ commonName: 'serving', validityDays: 1 });
    await t.throwsAsync(fetch('/', { authorityPem: others.certificatePem }), { code: 'HTTP_CERTIFICATE' });
    const { status } = await setup.run(
      setup.client.fetch({
        method: 'GET',
        url: setup.urlOf(server.ports[0] ?? 0),
        timeoutMs: ANSWER_TIMEOUT_MS,
        bodyBytesMax: 10,
      }),
    );
    t.is(status, 200);
    await setup.run(server.close(0));
  });

  test(`${name}: a request or response body above its limit fails with HTTP_BODY_TOO_LARGE`, async (t) => {
    const setup = make();
    const { server, fetch } = await serving(t, setup, (request, response) => {
      request.body({ bytesMax: 10, timeoutMs: ANSWER_TIMEOUT_MS }).then(
        () => {
          response.head(200, {});
          response.end(new Uint8Array(100));
        },
        (fault: { code: string }) => {
          response.head(413, {});
          response.end(utf8(fault.code));
        },
      );
    });
    const refused = await fetch('/', { method: 'POST', body: new Uint8Array(11) });
    t.is(refused.status, 413);
    t.is(text(refused.body), 'HTTP_BODY_TOO_LARGE');
    await t.throwsAsync(fetch('/', { bodyBytesMax: 99 }), { code: 'HTTP_BODY_TOO_LARGE' });
    await setup.run(server.close(0));
  });

  test(`${name}: a late response fails with HTTP_TIMEOUT, and an aborted response or a closed port with HTTP_UNREACHABLE`, async (t) => {
    const setup = make();
    let gone = 0;
    const { server, fetch } = await serving(t, setup, (request, response) => {
      response.onClose(() => (gone += 1));
      if (request.url === '/cut') response.abort('on purpose');
    });
    await t.throwsAsync(fetch('/silent', { timeoutMs: 1000 }), { code: 'HTTP_TIMEOUT' });
    await t.throwsAsync(fetch('/cut'), { code: 'HTTP_UNREACHABLE' });
    await setup.run(server.close(0));
    t.is(gone, 2, 'the handler learns that the client is gone');
    await t.throwsAsync(fetch('/'), { code: 'HTTP_UNREACHABLE' });
  });

  test(`${name}: a streamed response arrives as it is written, and the server notices when the client cancels`, async (t) => {
    const setup = make();
    let heard: () => void = () => undefined;
    const gone = new Promise<void>((resolve) => (heard = resolve));
    const { server, port } = await serving(t, setup, (request, response) => {
      void request.body({ bytesMax: 1000, timeoutMs: ANSWER_TIMEOUT_MS }).then((body) => {
        response.head(200, { 'x-one': '1' });
        response.write(utf8(`got ${text(body)}`));
        response.onClose(heard);
      });
    });
    async function* body() {
      yield await Promise.resolve(utf8('a'));
      yield utf8('b');
    }
    const options = { method: 'DELETE', url: `${setup.urlOf(port)}/x`, timeoutMs: ANSWER_TIMEOUT_MS };
    const answer = await setup.run(setup.client.open({ ...options, body: body() }));
    t.is(answer.status, 200);
    t.is(answer.headers['x-one'], '1');
    t.is(text((await setup.run(answer.read())) ?? new Uint8Array()), 'got ab');
    answer.cancel();
    await setup.run(gone);
    await setup.run(server.close(0));
    await t.throwsAsync(setup.run(setup.client.open(options)), { code: 'HTTP_UNREACHABLE' });
  });

  test(`${name}: reading an aborted streamed response fails, and reading a complete one succeeds`, async (t) => {
    const setup = make();
    const { server, port } = await serving(t, setup, (request, response) => {
      response.head(200, {});
      response.write(utf8('part'));
      if (request.url === '/cut') setImmediate(() => response.abort('on purpose'));
      else response.end();
    });
    const whole = async (path: string): Promise<string> => {
      const answer = await setup.run(
        setup.client.open({ method: 'GET', url: `${setup.urlOf(port)}${path}`, timeoutMs: ANSWER_TIMEOUT_MS }),
      );
      let all = '';
      for (let part = await setup.run(answer.read()); part !== undefined; part = await setup.run(answer.read()))
        all += text(part);
      return all;
    };
    t.is(await whole('/whole'), 'part');
    await t.throwsAsync(whole('/cut'), { code: 'HTTP_UNREACHABLE' });
    await setup.run(server.close(0));
  });

  test(`${name}: listening on an address in use fails with HTTP_ADDRESS_IN_USE and names the port`, async (t) => {
    const setup = make();
    const { server, port } = await serving(t, setup, () => undefined);
    const other = await setup.crypto.createAuthority({ commonName: 'x', validityDays: 1 });
    const own = await leaf(setup.crypto, other, { commonName: 'x' });
    const again = setup.server.serve({
      listen: [{ host: '127.0.0.1', port }],
      ...own,
      clientAuthorityPem: other.certificatePem,
      handle: () => undefined,
    });
    await t.throwsAsync(setup.run(again), { code: 'HTTP_ADDRESS_IN_USE', message: new RegExp(String(port)) });
    await setup.run(server.close(0));
  });
}
