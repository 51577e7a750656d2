/** Asks the Go types of one version of Kubernetes for their kinds and fields. Needs Go and its module proxy. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { GoTypes } from './go-types.ts';

const MODULES = ['api', 'apimachinery', 'apiextensions-apiserver', 'kube-aggregator', 'metrics'];
/**
 * The packages of stable versions, and of the one beta version that we serve. Others would triple the build time.
 * Discovery is no resource, and has no type table.
 */
const PACKAGE = /^k8s\.io\/(?:api\/(?!apidiscovery)\w+\/v\d+|metrics\/pkg\/apis\/metrics\/v\d+(?:beta1)?)$/;
const EXTENSION_PACKAGES = [
  'k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1',
  'k8s.io/kube-aggregator/pkg/apis/apiregistration/v1',
];
const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

/** For builds against Kubernetes' libraries. With the test runner's settings, Go would compile on only one core. */
export const KUBERNETES_GO_ENV = { ...process.env, GOMAXPROCS: '', GOGC: '', GOMEMLIMIT: '' };

/** Builds and runs ./program against the newest patch release of `version`, such as `1.37`. */
export async function askGoTypes(version: string): Promise<GoTypes> {
  const cwd = folderOf(version);
  const go = (...args: string[]): Promise<string> => runGo(cwd, args);
  mkdirSync(cwd, { recursive: true });
  cpSync(join(import.meta.dirname, 'program'), cwd, { recursive: true });
  writeFileSync(join(cwd, 'go.mod'), 'module kontiki.test/go-types\n');
  await go('get', ...MODULES.map((name) => `k8s.io/${name}@${version.replace(/^1\./, 'v0.')}`));
  const listed = await go('list', '-e', '-find', 'k8s.io/api/...', 'k8s.io/metrics/pkg/apis/metrics/...');
  const packages = [...listed.split('\n').filter((path) => PACKAGE.test(path)), ...EXTENSION_PACKAGES];
  writeFileSync(join(cwd, 'groups.go'), groupsSource(packages));
  const { kinds, structs } = JSON.parse(await go('run', '.')) as GoTypes;
  return { version, kinds: kinds.toSorted((a, b) => (a.type < b.type ? -1 : 1)), structs };
}

/** Has the Go types read objects in protobuf, and returns them as Go writes them in JSON. Call `askGoTypes` first. */
export async function decodeWithGoTypes(version: string, objects: readonly Uint8Array[]): Promise<unknown[]> {
  const input = JSON.stringify(objects.map((bytes) => bytes.toBase64()));
  return JSON.parse(await runGo(folderOf(version), ['run', '.', 'decode'], input)) as unknown[];
}

const folderOf = (version: string): string => join(import.meta.dirname, '../../../.cache/go-types', version);

export async function runGo(cwd: string, args: readonly string[], input = ''): Promise<string> {
  const env = { ...KUBERNETES_GO_ENV, GOFLAGS: '-mod=mod -buildvcs=false' };
  const running = promisify(execFile)('go', args, { cwd, env, maxBuffer: OUTPUT_BYTES_MAX });
  running.child.stdin?.end(input);
  return (await running).stdout;
}

const groupsSource = (packages: readonly string[]): string => `package main

import "k8s.io/apimachinery/pkg/runtime"
${packages.map((path, i) => `import group${i} "${path}"`).join('\n')}

var groups = []func(*runtime.Scheme) error{${packages.map((_path, i) => `group${i}.AddToScheme`).join(', ')}}
`;
