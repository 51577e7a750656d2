/** What helps, by the words of Docker and containerd. */
import test from 'ava';
import { isRegistryAway } from '#src/kubelet/images.ts';
import { imageRemedy } from '#src/node/health/why/pods.ts';

const image = 'registry.example.com/team/app:1';

for (const [said, want, isAway] of [
  [
    'Get "https://registry.example.com/v2/": dial tcp: lookup registry.example.com on 192.0.2.53:53: no such host',
    /^node n1 cannot resolve registry\.example\.com: check its resolver 192\.0\.2\.53 \(\/etc\/resolv\.conf\)/,
    true,
  ],
  [
    'failed to do request: Head "https://registry.example.com/v2/": dial tcp 192.0.2.7:443: connect: connection refused',
    /^node n1 cannot reach registry\.example\.com: check its network/,
    true,
  ],
  ['net/http: request canceled while waiting for connection (Client.Timeout exceeded)', /cannot reach/, true],
  ['x509: certificate signed by unknown authority', /does not trust registry\.example\.com/, false],
  ['http: server gave HTTP response to HTTPS client', /does not trust/, false],
  ['pull access denied for team/app, repository does not exist or may require a login', /imagePullSecrets/, false],
  ['toomanyrequests: You have reached your pull rate limit', /rate limiting/, false],
  ['write /var/lib/docker/tmp/x: no space left on device', /free disk space on node n1/, false],
  [
    'manifest for registry.example.com/team/app:1 not found: manifest unknown',
    /^correct the container's `image`/,
    false,
  ],
  ['', /^correct the container's `image`/, false],
] as const)
  test(`why an image is missing: ${said.slice(0, 60)}`, (t) => {
    t.regex(imageRemedy(`Back-off pulling image "${image}": ErrImagePull: ${said}`, { image, node: 'n1' }), want);
    t.is(isRegistryAway(said), isAway);
  });
