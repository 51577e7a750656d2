/**
 * The saved states from which the stories begin. Each is made when it is first needed. With KONTIKI_VM=FOLDER, disks,
 * packages and states stay there, and the next run begins from them.
 */
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestFn } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import { LAST_RELEASE, unpackRelease } from '#test/support/earlier-release.ts';
import { kubectlPath, PROJECT } from '#test/support/lab.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { type Architecture, Guest, GUEST_IP, qemuProgramOf, runOnHost } from './guest.ts';
import { deploy } from './site.ts';

const COMPILERS = { amd64: 'x86_64-linux-gnu-gcc', arm64: 'aarch64-linux-gnu-gcc' };
const INSTALLERS = { amd64: 'debootstrap', arm64: 'mmdebstrap' };
const TRANSFER_BYTES = 1 << 30;

/** `stock` has only the Pods' image. `site` has today's package and site.yaml, and `earlier` the same with the last release. */
export type State = 'stock' | 'site' | 'earlier';

export const canRunGuest = (architecture: Architecture): boolean =>
  isPrivilegedRoot &&
  kubectlPath !== undefined &&
  [qemuProgramOf(architecture), 'qemu-img', INSTALLERS[architecture], 'ssh', COMPILERS[architecture]].every(
    findProgram,
  );

/** Returns the guest of this test file, which is switched off after the last test. */
export function guestOfTestFile(test: TestFn, architecture: Architecture): Guest {
  const kept = process.env['KONTIKI_VM'];
  const guest = new Guest(kept ? join(kept, architecture) : mkdtempSync(join(tmpdir(), 'kt-vm-')), architecture);
  if (kept) discardStatesOfOtherSources(guest);
  test.afterEach.always(() => guest.cutPower());
  test.after.always(() => kept || rmSync(guest.folder, { recursive: true }));
  return guest;
}

function discardStatesOfOtherSources({ folder, path }: Guest): void {
  const packaged = ['src', 'actors', 'cluster-config', '.build', 'package-lock.json'];
  const git = (command: string): string =>
    execFileSync('git', [command, 'HEAD', '--', ...packaged], { cwd: PROJECT, encoding: 'utf8', maxBuffer: Infinity });
  const sources = LAST_RELEASE + git('ls-tree') + git('diff');
  if (existsSync(path('sources')) && readFileSync(path('sources'), 'utf8') === sources) return;
  for (const name of ['today', 'earlier', 'disk.qcow2']) rmSync(path(name), { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  writeFileSync(path('sources'), sources);
}

async function makeDisk({ folder, architecture, path }: Guest): Promise<void> {
  if (existsSync(path('disk.qcow2'))) return;
  if (!existsSync(path('base.raw'))) await runOnHost(join(import.meta.dirname, 'make-disk'), [folder, architecture]);
  writeFileSync(path('transfer.raw'), '');
  truncateSync(path('transfer.raw'), TRANSFER_BYTES);
  await runOnHost('qemu-img', 'create -f qcow2 -b base.raw -F raw disk.qcow2'.split(' '), { cwd: folder });
}

/** The image of all Pods: the guest's busybox, and load.c. */
async function importImage(guest: Guest): Promise<void> {
  const source = join(import.meta.dirname, 'load.c');
  await runOnHost(COMPILERS[guest.architecture], ['-O2', '-static', '-s', '-o', guest.path('load'), source]);
  await guest.run('mkdir -p image/{bin,tmp,etc} && cp /usr/bin/busybox image/bin');
  await guest.copy(guest.path('load'), 'image/bin/load');
  await guest.run(`chmod +x image/bin/load && chroot image /bin/busybox sh -c 'cd /bin; for name in sh httpd sleep cat sync rm; do
    /bin/busybox ln -s busybox $name; done' && tar -C image -c . | docker import - load:1 && rm -r image`);
}

/** Builds the package of today's sources or of the last release, and installs it. Returns what dpkg says. */
export async function installPackage(guest: Guest, release: 'today' | 'earlier'): Promise<string> {
  const into = guest.path(release);
  const built = (): string | undefined => globSync(join(into, '*.deb'))[0];
  if (built() === undefined) {
    const cwd = release === 'today' ? PROJECT : join(into, 'sources');
    mkdirSync(into, { recursive: true });
    if (release === 'earlier') {
      unpackRelease(LAST_RELEASE, cwd);
      // The build copies this folder, and would copy a link as a link.
      await runOnHost('sh', ['-c', 'rm node_modules && cp -a "$0/node_modules" .', PROJECT], { cwd });
    }
    const platform = guest.architecture === 'amd64' ? 'x64' : 'arm64';
    await runOnHost(process.execPath, ['.build/build.ts', platform, '--quick', '--into', into], { cwd });
  }
  await guest.copy(built() ?? '', '/tmp/kontiki.deb');
  return await guest.run('dpkg --force-confold -i /tmp/kontiki.deb 2>&1 && rm /tmp/kontiki.deb');
}

const fetchKubeconfig = async (guest: Guest): Promise<void> =>
  writeFileSync(guest.path('kubeconfig'), await guest.run('cat /var/lib/kontiki/kubeconfig'));

/** Brings the guest into a state. */
export async function resume(guest: Guest, state: State): Promise<void> {
  await makeDisk(guest);
  if (await guest.hasState(state)) {
    await guest.boot(state);
    if (state !== 'stock') await fetchKubeconfig(guest);
    return;
  }
  if (state === 'stock') {
    await guest.boot();
    await guest.run('systemctl is-system-running --wait');
    await importImage(guest);
  } else {
    await resume(guest, 'stock');
    await installPackage(guest, state === 'site' ? 'today' : 'earlier');
    await guest.run(`kontiki up --host ${GUEST_IP} >up.log`);
    await fetchKubeconfig(guest);
    await deploy(guest, readFileSync(join(import.meta.dirname, 'site.yaml'), 'utf8'));
  }
  await guest.save(state);
}
