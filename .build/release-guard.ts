/** The checks before a release: its version and commit are true of its files, its long tests have passed, its figures are its own, and its Node.js has all fixes. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '../src/base/errors.ts';
import { KONTIKI_VERSION } from '../src/node/version.ts';
import type { KeptRun } from '../test/bench/kept-runs.ts';
import type { Suite } from '../test/scripts/parts.ts';
import { LEDGER_FOLDER, PassLedger } from '../test/scripts/pass-ledger.ts';

/** Returns why the checkout in `root` must not be released as `tag`, or undefined. The tag need not exist yet. */
export function whyNotReleasable(root: string, tag: string): string | undefined {
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trimEnd();
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
  if (version !== KONTIKI_VERSION)
    return `package.json has the version ${version}, but src/node/version.ts has ${KONTIKI_VERSION}; make them equal`;
  if (tag !== `v${version}`)
    return `the tag is '${tag}', but the version is ${version}; use the tag v${version}, or change the version`;
  if (git('tag', '--list', tag) !== git('tag', '--list', tag, '--points-at', 'HEAD'))
    return `the tag ${tag} names another commit; check it out, or raise the version`;
  const changes = git('status', '--porcelain');
  if (changes.includes(LEDGER_FOLDER)) return `${LEDGER_FOLDER} has new results of long tests; commit them`;
  return changes === '' ? undefined : `these files differ from the commit; commit or remove them:\n${changes}`;
}

/** With an outdated `lastRelease`, the passes of the release before would count for this one. */
export function whyLastReleaseIsOutdated(root: string, lastRelease: string): string | undefined {
  const args = ['tag', '--merged', 'HEAD^', '--no-merged', lastRelease, '--sort=-version:refname'];
  const later = /^v[\d.]+$/m.exec(execFileSync('git', args, { cwd: root, encoding: 'utf8' }))?.[0];
  if (later === undefined) return undefined;
  return `LAST_RELEASE is ${lastRelease}, but ${later} came later; raise it in test/support/earlier-release.ts`;
}

/** Names the parts of a long suite that have not passed on a commit after `lastRelease`, or returns undefined. */
export function whyTestsAreStale(suite: Suite, lastRelease: string): string | undefined {
  const ledger = new PassLedger(suite);
  for (const [part, { failedSeeds }] of ledger.read())
    if (failedSeeds !== undefined && suite.parts.every(({ name }) => name !== part))
      return `${part} has failed, and is no part any more; in ${LEDGER_FOLDER}, give its line the new name, or delete it`;
  const ages = ledger.ages(lastRelease);
  // A pass counts for one part only, even if a new file has got the same name.
  const stale = suite.parts
    .map(({ name }) => name)
    .filter((name, at, all) => !ages.has(name) || all.indexOf(name) < at);
  if (stale.length === 0) return undefined;
  return (
    `${stale.length} of ${suite.parts.length} long tests have not passed since the last release, ${lastRelease}; ` +
    `run this, and commit ${LEDGER_FOLDER}:\n.ci/run test:${suite.name} ${stale.join(' ')}`
  );
}

/** Names the benchmarks whose published figures are of an earlier release, or returns undefined. A release of fixes keeps its figures. */
export function whyFiguresAreStale(folder: string, version: string): string | undefined {
  const minorOf = (of: string): string => of.split('.', 2).join('.');
  const commands = readdirSync(folder)
    .map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')) as KeptRun)
    .filter((run) => minorOf(run.version) !== minorOf(version))
    .map(({ command }) => `${command} --keep`);
  if (commands.length === 0) return undefined;
  return `the manual has figures of earlier releases; remove them, or run this on a quiet machine:\n${commands.join('\n')}`;
}

/** Returns the versions that the registry has of a package. */
export type ListVersions = (name: string) => string[];

const listPublished: ListVersions = (name) =>
  JSON.parse(
    execFileSync('npm', ['view', name, 'versions', '--json', '--prefer-online'], { encoding: 'utf8' }),
  ) as string[];

/** Users cannot update the Node.js that a release brings. Returns why one of `root` is too old, or undefined. */
export function whyNodeIsBehind(root: string, listVersions = listPublished): string | undefined {
  const { optionalDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    optionalDependencies: Record<string, string>;
  };
  for (const [name, version] of Object.entries(optionalDependencies)) {
    let published: string[];
    try {
      published = listVersions(name);
    } catch (error) {
      return `the newest version of ${name} is unknown, so it may lack fixes: ${errorMessageOf(error)}`;
    }
    const newest = published
      .filter((one) => /^[\d.]+$/.test(one) && one.split('.')[0] === version.split('.')[0])
      .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
      .at(-1);
    if (newest !== version)
      return `${name} is ${version}, but the newest of its line is ${newest ?? 'unknown'}; update it in package.json`;
  }
  return undefined;
}
