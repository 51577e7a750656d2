/** Chooses the etcd and the Kubernetes that benchmarks compare with, and asks programs for their versions. */
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { findPrograms, type Programs } from '#test/kubernetes/control-plane.ts';
import { onPath } from '#test/support/on-path.ts';
import { cachedFolder } from './cached-folder.ts';
import { OWN_CHECKOUT } from './checkouts.ts';

/** With Debian 12's etcd 3.4.23, kube-apiserver cannot serve consistent lists from its cache (KEP-2340). */
const ETCD_VERSION_MIN = '3.5.13';

interface Program {
  path: string;
  version: string;
}

let etcd: Program | undefined;

/** Returns the etcd of Debian's unstable suite, which is fetched once, or the one on PATH if that is newer. */
export function benchmarkEtcd(): Program {
  if (etcd !== undefined) return etcd;
  const installed = onPath('etcd');
  const candidates = installed === undefined ? [] : [{ path: installed, version: versionOf(installed) }];
  try {
    const unpack = join(OWN_CHECKOUT, '.ci/unpack-debian');
    const folder = cachedFolder('etcd', (into) => void execFileSync(unpack, ['sid', into, 'etcd-server']));
    const path = join(folder, 'usr/bin/etcd');
    candidates.push({ path, version: versionOf(path) });
  } catch (error) {
    console.error(`cannot use the etcd of Debian's unstable suite: ${errorMessageOf(error)}`);
  }
  return (etcd = newestEtcd(candidates));
}

export const benchmarkPrograms = (): Programs => findPrograms(benchmarkEtcd().path);

export const describeKubernetes = (): string =>
  `Kubernetes ${versionOf(join(benchmarkPrograms().kubernetes, 'kube-apiserver'))} with etcd ${benchmarkEtcd().version}`;

/** Throws if even the newest is so old that it would handicap the peer. */
export function newestEtcd(candidates: readonly Program[]): Program {
  const order = new Intl.Collator('en', { numeric: true });
  const newest = candidates.toSorted((a, b) => order.compare(a.version, b.version)).at(-1);
  if (newest !== undefined && order.compare(newest.version, ETCD_VERSION_MIN) >= 0) return newest;
  const found = newest === undefined ? 'there is no etcd' : `${newest.path} is etcd ${newest.version}`;
  throw new Error(`${found}; put etcd ${ETCD_VERSION_MIN} or later on PATH`);
}

/** Returns the first version number that the program prints. */
export function versionOf(program: string, args = ['--version']): string {
  const { status, stdout, stderr, error } = spawnSync(program, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program} does not run: ${error?.message ?? stderr}`);
  // A program from `go install` has none.
  return /\d+\.\d+\.\d+\S*/.exec(stdout + stderr)?.[0] ?? '(no version)';
}
