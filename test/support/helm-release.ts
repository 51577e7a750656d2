/** Builds the request body of a Secret in which Helm stores a release of 500 KB. */
import { randomBytes } from 'node:crypto';

const RELEASE = randomBytes(500_000).toString('base64');

export function helmRelease(version: number): Uint8Array {
  const metadata = { name: `sh.helm.release.v1.app.v${version}`, labels: { owner: 'helm', name: 'app' } };
  return Buffer.from(
    `{"type":"helm.sh/release.v1","metadata":${JSON.stringify(metadata)},"data":{"release":"${RELEASE}"}}`,
  );
}
