/** Starts the real nginx for some sites, until the test ends. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { SITE_SECRETS } from '#test/support/annotated-site.ts';
import { freePort } from '#test/support/free-port.ts';
import { HOST, say, until } from '#test/support/ingress-proxy.ts';
import { startNginx } from '#test/support/nginx.ts';
import { nginxConfigOf, STRICT_TRANSPORT } from './nginx-config.ts';
import type { Scene } from './scenes.ts';

export interface Ports {
  http: number;
  https: number;
}

export const TLS = { cert: SITE_SECRETS['tls']?.['tls.crt'] ?? '', key: SITE_SECRETS['tls']?.['tls.key'] ?? '' };

export async function startNginxFor(
  t: ExecutionContext,
  services: readonly (readonly [name: string, port: number])[],
  sites: readonly { scene: Scene; host: string }[],
): Promise<Ports> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-nginx-'));
  const pemFile = join(directory, 'site.pem');
  writeFileSync(pemFile, `${TLS.cert.trimEnd()}\n${TLS.key}`);
  for (const [name, content] of Object.entries({
    ...SITE_SECRETS['ca-and-list'],
    users: SITE_SECRETS['users']?.['auth'] ?? '',
  }))
    writeFileSync(join(directory, name), content);
  const ports = { http: await freePort(), https: await freePort() };
  const listen = `listen ${HOST}:${ports.http}; listen ${HOST}:${ports.https} ssl;`;
  const http = `ssl_certificate ${pemFile}; ssl_certificate_key ${pemFile}; variables_hash_max_size 8192; variables_hash_bucket_size 256;
    proxy_headers_hash_bucket_size 128; map_hash_bucket_size 128; server_tokens off;
    map $http_x_request_id $req_id { default $http_x_request_id; "" $request_id; }
    map $scheme $hsts { https "${STRICT_TRANSPORT}"; }
    upstream itself { server ${HOST}:${ports.http}; }
    ${services.map(([name, port]) => `upstream ${name} { server ${HOST}:${port} max_fails=0; }`).join('\n')}
    ${sites.map(({ scene, host }) => nginxConfigOf(scene, { host, listen, httpsPort: ports.https, targets: scene.requests.map(({ path = '/' }) => path) })).join('\n')}`;
  const child = startNginx({ directory, host: HOST, ports, pemFile, backendPort: 1, directives: { http } });
  t.teardown(() => {
    child.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  });
  await until(async () => {
    if (child.exitCode !== null) throw new Error(readFileSync(join(directory, 'error.log'), 'utf8'));
    return (await say(ports.http, 'ready?\r\n\r\n').catch(() => '')) !== '';
  });
  return ports;
}
