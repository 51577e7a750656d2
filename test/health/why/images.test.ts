/**
 * Tests of the advice for failed image pulls and container starts, based on the messages of Docker, containerd and the
 * kubelet.
 */
import test from 'ava';
import { IMAGE_ALREADY_ON_NODE_HINT } from '#src/base/image-reference.ts';
import { isRegistryUnavailable } from '#src/kubelet/images.ts';
import { containerStartRemedy, imagePullRemedy } from '#src/health/why/container-remedies.ts';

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
  ['received unexpected HTTP status: 503 Service Unavailable', /answers with a server error/, true],
  ['pulling from host failed with status code [manifests 1]: 502 Bad Gateway', /answers with a server error/, true],
  ['x509: certificate signed by unknown authority', /does not trust registry\.example\.com/, false],
  ['x509: certificate has expired or is not yet valid', /is not valid for this name or at this time/, false],
  ['http: server gave HTTP response to HTTPS client', /speaks HTTP without TLS/, false],
  ['no matching manifest for linux/amd64 in the manifest list entries', /not built for the platform/, false],
  ['no match for platform in manifest: not found', /not built for the platform/, false],
  ['pull access denied for team/app, repository does not exist or may require a login', /imagePullSecrets/, false],
  [
    `pull access denied for team/app; ${IMAGE_ALREADY_ON_NODE_HINT}`,
    /^to run the image that the node has, set `imagePullPolicy/,
    false,
  ],
  [`dial tcp: connection refused; ${IMAGE_ALREADY_ON_NODE_HINT}`, /^node n1 cannot reach .*imagePullPolicy/, true],
  ['toomanyrequests: You have reached your pull rate limit', /rate limiting/, false],
  ['write /var/lib/docker/tmp/x: no space left on device', /free disk space on node n1/, false],
  ['manifest for registry.example.com/team/app:1 not found: manifest unknown', /has no such name or tag/, false],
] as const)
  test(`imagePullRemedy gives advice for the pull error: ${said.slice(0, 60)}`, (t) => {
    t.regex(
      imagePullRemedy(`Back-off pulling image "${image}": ErrImagePull: ${said}`, { image, node: 'n1' }) ?? '',
      want,
    );
    t.is(isRegistryUnavailable(said), isAway);
  });

test('imagePullRemedy gives no advice for an unknown pull error, even if the image name contains a known error keyword', (t) => {
  for (const said of ['', 'unexpected EOF', 'mkdir /var/lib/docker/tmp: permission denied'])
    t.is(imagePullRemedy(said, { image, node: 'n1' }), undefined, said);
  t.is(
    imagePullRemedy('failed to pull team/forbidden-words: unexpected EOF', {
      image: 'team/forbidden-words',
      node: 'n1',
    }),
    undefined,
  );
});

for (const [reason, message, want] of [
  ['CreateContainerConfigError', 'secret "db" not found', /^create the missing/],
  ['CreateContainerConfigError', 'container has runAsNonRoot and image will run as root', /runAsUser/],
  ['CreateContainerConfigError', 'missing value for "A" in subPathExpr "$(A)"', undefined],
  ['CreateContainerError', 'No command specified', /has no ENTRYPOINT or CMD/],
  ['CreateContainerError', 'the name is already in use', undefined],
  ['RunContainerError', 'unable to apply cgroup configuration', undefined],
  ['StartError', 'exec: "serve": executable file not found in $PATH', /has no such program/],
  ['StartError', 'exec: "/app": permission denied', /is not executable/],
  ['ContainerCannotRun', 'exec /app: exec format error', /not built for the platform of node n1/],
  ['StartError', 'error mounting "/a" to rootfs at "/etc/hosts": not a directory', /`mountPath` or `subPath`/],
  ['StartError', 'something new', undefined],
  ['OOMKilled', '', /^it ran out of memory/],
  ['Error', 'executable file not found', /^`kubectl logs web --previous`/],
] as const)
  test(`containerStartRemedy gives advice for a container that does not start: ${reason} ${message}`, (t) => {
    const states = /^(Create|Run)/.test(reason)
      ? { state: { waiting: { reason, message } } }
      : {
          state: { waiting: { reason: 'CrashLoopBackOff' } },
          lastState: { terminated: { reason, message, exitCode: 128 } },
        };
    const status = { name: 'c', image, imageID: '', ready: false, restartCount: 0, ...states };
    const remedy = containerStartRemedy(status, { node: 'n1', place: 'web' });
    if (want === undefined) t.is(remedy, undefined);
    else t.regex(remedy ?? '', want);
  });
