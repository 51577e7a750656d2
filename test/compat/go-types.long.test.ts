/** Checks the recording of Kubernetes' Go types, and our protobuf, with the Go libraries themselves. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { encodeProtobufObject } from '#src/api/protobuf-encode.ts';
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { askFeatureGates, readRecordedFeatureGates } from './feature-gates/ask.ts';
import { askGoTypes, decodeWithGoTypes, KUBERNETES_GO_ENV } from './go-types/ask.ts';
import { readRecordedGoTypes, withoutDescriptions } from './go-types/go-types.ts';

const withGo = needs('Go', onPath('go') !== undefined, { serial: true });

withGo('the recording equals the Go types, which read our protobuf of every filled kind without loss', async (t) => {
  t.timeout(1_200_000);
  const types = withoutDescriptions(await askGoTypes(KUBERNETES_VERSION));
  t.deepEqual(readRecordedGoTypes(), types);
  const objects = types.kinds.map(({ json }) => json).filter((json) => encodeProtobufObject(json) !== undefined);
  const encoded = objects.map((json) => encodeProtobufObject(json)!);
  t.deepEqual(await decodeWithGoTypes(KUBERNETES_VERSION, encoded), objects);
});

withGo('client-go writes and reads every built-in kind through the API server', async (t) => {
  t.timeout(1_200_000);
  const { stdout } = await promisify(execFile)(process.execPath, [`${import.meta.dirname}/clients/round-trip.ts`], {
    env: KUBERNETES_GO_ENV,
  });
  t.regex(stdout, /^equal certificates\.k8s\.io\/v1 ClusterTrustBundle as .*protobuf$/m);
});

withGo("the recorded feature gates are those of Kubernetes' own registry", async (t) => {
  t.timeout(1_200_000);
  const recorded = readRecordedFeatureGates();
  t.deepEqual(recorded, await askFeatureGates(recorded.version));
});
