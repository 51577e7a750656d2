/** A release reports its version and commit. These checks make sure that both are true of its files. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { KONTIKI_VERSION } from '../src/node/version.ts';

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
  return changes === '' ? undefined : `these files differ from the commit; commit or remove them:\n${changes}`;
}
