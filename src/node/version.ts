/** The version of this program, and the Kubernetes version whose API it serves. */
import { KUBERNETES_MINOR_VERSION, KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import type { VersionInfo } from '#src/server/apiserver/apiserver.ts';

/** The version of the release, as in package.json. */
export const KONTIKI_VERSION = '0.10.0';
/** The number of digits that git shows of a commit. */
const SHORT_DIGITS = 7;

const shortOf = (commit: string | undefined): string[] => (commit === undefined ? [] : [commit.slice(0, SHORT_DIGITS)]);

/** Returns the version string: `0.3.0+abc1234`, or `0.3.0` if the commit is unknown. */
export const formatKontikiVersion = (commit?: string): string => [KONTIKI_VERSION, ...shortOf(commit)].join('+');

/**
 * Returns the body of /version. Clients parse `gitVersion` as a semantic version, which allows only one `+` (semver.org
 * §10): `v1.36.0+kontiki.0.3.0.abc1234`.
 */
export function versionInfo(commit?: string, architecture = 'amd64'): VersionInfo {
  const build = ['kontiki', KONTIKI_VERSION, ...shortOf(commit)].join('.');
  return {
    major: '1',
    minor: String(KUBERNETES_MINOR_VERSION),
    gitVersion: `v${KUBERNETES_VERSION}.0+${build}`,
    gitCommit: commit ?? '',
    gitTreeState: 'clean',
    buildDate: '1970-01-01T00:00:00Z',
    goVersion: 'none',
    compiler: 'none',
    platform: `linux/${architecture}`,
  };
}
