/**
 * Builds the Debian package of a release: the program in /usr/lib/kontiki, the command in /usr/bin, and a systemd unit.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import type * as Program from '../src/cli/cli.ts';
import { completionScriptFor } from '../src/cli/commands/completion.ts';
import { BUNDLE_CACHE_DIRECTORY, PROGRAM_ROOT, RELEASE_BUNDLE_FOLDER } from '../src/local/bundles.ts';
import { DEBIAN_SYSTEMD_UNIT } from '../src/local/unit.ts';
import { DEBIAN_MAINTAINER_SCRIPTS } from './debian-scripts.ts';
import { NOTICES_FILE } from './notices.ts';
import { appendFiles, packFolder, tarFolder } from './packing.ts';

const NAMES = { x64: 'amd64', arm64: 'arm64' };
/** The launcher script in /usr/bin, which starts the unpacked program. */
export const DEBIAN_LAUNCHER_SCRIPT = `#!/bin/sh
home=/usr/lib/kontiki
export KONTIKI_FILE="$0"
. "$home/app/start.sh"
`;
/** The path of the bundled CLI within a release. Loading all commands from the sources takes ten times as long. */
const JOINED_PROGRAM = join('app', BUNDLE_CACHE_DIRECTORY.slice(PROGRAM_ROOT.length), RELEASE_BUNDLE_FOLDER, 'cli.js');
/** The paths from which Debian's shells load completion scripts. */
const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/kontiki',
  zsh: 'usr/share/zsh/vendor-completions/_kontiki',
  fish: 'usr/share/fish/vendor_completions.d/kontiki.fish',
} as const;
const SETTINGS = `# Settings of this node: 'kontiki config check /etc/kontiki/node.yaml' reads them, and the manual lists them all.
# name: a
# api: { host: 192.0.2.1, port: 6443 }
# peer: { host: 192.0.2.1, port: 7443 }
# On every machine but the first:
# join: { server: https://192.0.2.2:6443, tokenFile: /etc/kontiki/join-token }
`;

const COPYRIGHT = `Copyright the Kontiki authors.

Kontiki is licensed under the Apache License, Version 2.0: see /usr/share/common-licenses/Apache-2.0.

The package includes Node.js, npm packages and API definitions of other projects. Their copyright
notices and licenses are in /usr/lib/kontiki/app/${NOTICES_FILE}.
`;
const LINTIAN_OVERRIDES = `# Kontiki needs a newer Node.js than Debian has, and ships the official build unchanged.
kontiki: embedded-library * [usr/lib/kontiki/bin/node]
kontiki: unstripped-binary-or-object [usr/lib/kontiki/bin/node]
# The native addons of npm packages are shipped unchanged too.
kontiki: unstripped-binary-or-object [usr/lib/kontiki/app/node_modules/*.node]
# It runs with the Node.js in the package.
kontiki: missing-dep-for-interpreter * [usr/lib/kontiki/app/src/kontiki.js]
`;

export async function buildDebianPackage(options: {
  architecture: keyof typeof NAMES;
  folder: string;
  version: string;
  target: string;
  isQuick: boolean;
}): Promise<string> {
  const { architecture, folder, version, target, isQuick } = options;
  const tree = join(target, `.deb-${architecture}`);
  rmSync(tree, { recursive: true, force: true });
  const write = (path: string, text: string | Buffer, mode = 0o644): void => {
    mkdirSync(join(tree, path, '..'), { recursive: true });
    writeFileSync(join(tree, path), text, { mode });
  };
  write('data/usr/bin/kontiki', DEBIAN_LAUNCHER_SCRIPT, 0o755);
  write('data/usr/lib/systemd/system/kontiki.service', DEBIAN_SYSTEMD_UNIT);
  write('data/etc/kontiki/node.yaml', SETTINGS);
  const { maintainer, timeSeconds } = lastCommitter();
  const date = new Date(timeSeconds * 1000).toUTCString().replace('GMT', '+0000');
  const changelog = `kontiki (${version}) unstable; urgency=medium\n\n  * Release ${version}. The manual has the upgrade steps.\n\n -- ${maintainer}  ${date}\n`;
  write('data/usr/share/doc/kontiki/changelog.gz', gzipSync(changelog, { level: 9 }));
  write('data/usr/share/doc/kontiki/copyright', COPYRIGHT);
  write('data/usr/share/lintian/overrides/kontiki', LINTIAN_OVERRIDES);
  const { describeCommands } = (await import(pathToFileURL(join(folder, JOINED_PROGRAM)).href)) as typeof Program;
  const commands = await describeCommands();
  for (const shell of ['bash', 'zsh', 'fish'] as const)
    write(`data/${COMPLETIONS[shell]}`, completionScriptFor(shell, commands));
  // Move the release folder into the package tree temporarily instead of copying it: it has thousands of files, and the
  // container image is built from it too.
  const place = join(tree, 'data/usr/lib/kontiki');
  renameSync(folder, place);
  const [kilobytes = '0'] = execFileSync('du', ['-sk', '--apparent-size', join(tree, 'data')], {
    encoding: 'utf8',
  }).split('\t');
  write(
    'control/control',
    `Package: kontiki
Version: ${version}
Architecture: ${NAMES[architecture]}
Installed-Size: ${kilobytes}
Maintainer: ${maintainer}
Depends: libatomic1, libc6, libgcc-s1, libstdc++6
Recommends: docker.io | containerd, nftables, iproute2, conntrack
Section: admin
Priority: optional
Description: Kubernetes-compatible cluster in one program
 Every machine runs the same program. Its own Raft group takes the place of
 etcd.
`,
  );
  write('control/conffiles', '/etc/kontiki/node.yaml\n');
  for (const [name, script] of Object.entries(DEBIAN_MAINTAINER_SCRIPTS)) write(`control/${name}`, script, 0o755);
  const file = join(target, `kontiki_${version}_${NAMES[architecture]}.deb`);
  writeFileSync(file, `!<arch>\n${headOf('debian-binary', 4)}2.0\n`);
  for (const part of ['control', 'data']) {
    const name = `${part}.tar${isQuick ? '' : '.gz'}`;
    const packed = join(tree, name);
    if (isQuick) tarFolder(join(tree, part), packed, timeSeconds);
    else await packFolder(join(tree, part), packed, isQuick, timeSeconds);
    const { size } = statSync(packed);
    appendFileSync(file, headOf(name, size));
    appendFiles(file, [packed]);
    appendFileSync(file, '\n'.repeat(size % 2));
  }
  renameSync(place, folder);
  rmSync(tree, { recursive: true });
  return file;
}

/**
 * The package's maintainer and the time of its files are those of the commit, so that the same commit gives the same package.
 * Debian refuses files from 1970. Sources outside a repository have no address to name.
 */
function lastCommitter(): { maintainer: string; timeSeconds: number } {
  const git = spawnSync('git', ['log', '-1', '--format=%cn <%ce>%n%ct'], { cwd: PROGRAM_ROOT, encoding: 'utf8' });
  if (git.status !== 0) return { maintainer: 'Kontiki', timeSeconds: Math.floor(Date.now() / 1000) };
  const [maintainer = '', time] = git.stdout.split('\n');
  return { maintainer, timeSeconds: Number(time) };
}

/** Formats the header of a file in an ar(5) archive. Files in such an archive begin at even offsets. */
function headOf(name: string, size: number): string {
  const fields = [name.padEnd(16), '0'.padEnd(12), '0'.padEnd(6), '0'.padEnd(6), '100644'.padEnd(8)].join('');
  return `${fields}${String(size).padEnd(10)}\`\n`;
}
