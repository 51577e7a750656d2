/** The licence notices of the programs and libraries that the image copies from the build machine, from Debian's package database. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/** Debian's copyright files refer to the texts in this folder. */
export const COMMON_LICENCES_FOLDER = '/usr/share/common-licenses';

/** Returns no lines on a machine without dpkg. */
const queryDpkg = (...args: string[]): string[] =>
  spawnSync('dpkg-query', args, { encoding: 'utf8' }).stdout?.split('\n') ?? [];

/** `files` are real paths. `unknown` are those that belong to no package with a copyright file. */
export function noticesOfSystemFiles(files: readonly string[]): { notices: string[]; unknown: string[] } {
  // /bin and /lib are links into /usr, and a package may have registered either path.
  const spellingsOf = (file: string): string[] => [file, file.replace(/^\/usr\//, '/')];
  const owners = new Map(
    queryDpkg('--search', ...files.flatMap(spellingsOf)).map((line) => {
      const [, owner, path] = /^(\S+): (\/.*)$/.exec(line) ?? [];
      return [path, owner];
    }),
  );
  const notices: string[] = [];
  const unknown: string[] = [];
  for (const [owner, owned] of Map.groupBy(
    new Set(files),
    (file) => spellingsOf(file).flatMap((one) => owners.get(one) ?? [])[0],
  )) {
    const copyright = `/usr/share/doc/${owner?.split(':')[0]}/copyright`;
    if (owner === undefined || !existsSync(copyright)) unknown.push(...owned);
    else {
      const [title] = queryDpkg(
        '--show',
        '--showformat=${Package} ${Version}, from the source package ${source:Package} ${source:Version}',
        owner,
      );
      notices.push([title, owned.join('\n'), readFileSync(copyright, 'utf8').trim()].join('\n\n'));
    }
  }
  return { notices, unknown };
}
