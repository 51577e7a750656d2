/**
 * Runs the machine of ./make-disk in QEMU, with KVM where there is one. It has one processor, 2 GB and no way out; four
 * ports lead to it from 127.0.0.1.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, constants, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '#test/support/free-port.ts';
import { kubectlPath } from '#test/support/lab.ts';

export type Architecture = 'amd64' | 'arm64';

export const GUEST_IP = '192.0.2.15';
const PORTS = { ssh: 22, api: 6443, site: 80, ledger: 30_700 };
/** An emulated processor is about ten times slower than the guest's clock says. */
const STEP_MS_MAX = 15 * 60_000;
const POLL_MS = 3000;
const MACHINES = {
  amd64: { qemu: 'qemu-system-x86_64', host: 'x64', board: 'pc', cpu: 'Nehalem', console: 'ttyS0' },
  arm64: { qemu: 'qemu-system-aarch64', host: 'arm64', board: 'virt', cpu: 'neoverse-n1', console: 'ttyAMA0' },
};

export const qemuProgramOf = (architecture: Architecture): string => MACHINES[architecture].qemu;

function hasKvm(architecture: Architecture): boolean {
  try {
    accessSync('/dev/kvm', constants.W_OK);
    // Some hosts offer a KVM without hardware support (PVM), on which a stock kernel does not boot.
    const hasHardware = process.arch !== 'x64' || /\b(?:vmx|svm)\b/.test(readFileSync('/proc/cpuinfo', 'utf8'));
    return hasHardware && process.arch === MACHINES[architecture].host;
  } catch {
    return false; // The machine has none.
  }
}

/** Runs a program of the host, and returns its output. Rejects with the output if it fails. */
export function runOnHost(
  program: string,
  args: string[],
  options: { input?: string; cwd?: string } = {},
): Promise<string> {
  return new Promise((resolve, reject) => {
    const limits = { timeout: 2 * STEP_MS_MAX, maxBuffer: 64 << 20, cwd: options.cwd };
    const child = execFile(program, args, limits, (error, stdout, stderr) =>
      error
        ? reject(new Error(`${program} … ${args.at(-1)} failed (${error.code}):\n${stdout}${stderr}`))
        : resolve(stdout),
    );
    child.stdin?.on('error', () => undefined).end(options.input); // It may exit without reading.
  });
}

/** Polls seldom, since each question takes time from the guest's only processor. */
export async function until<T>(what: string, ask: () => Promise<T | false | undefined>): Promise<T> {
  let failure: unknown;
  for (const endMs = performance.now() + STEP_MS_MAX; performance.now() < endMs; await sleep(POLL_MS)) {
    const found = await ask().catch((error: unknown) => void (failure = error));
    if (found !== undefined && found !== false) return found;
  }
  throw new Error(`${what}: not within ${STEP_MS_MAX / 1000} s`, { cause: failure });
}

export class Guest {
  readonly folder: string;
  readonly architecture: Architecture;
  /** The ports of 127.0.0.1 that lead to the guest's. */
  readonly ports = { ...PORTS };
  #qemu: ChildProcess | undefined;
  #answers: AsyncIterator<string, string | undefined> | undefined;

  constructor(folder: string, architecture: Architecture) {
    this.folder = folder;
    this.architecture = architecture;
  }

  path = (name: string): string => join(this.folder, name);

  #arguments(): string[] {
    const { board, cpu, console } = MACHINES[this.architecture];
    const forwards = Object.entries(this.ports).map(
      ([name, port]) => `hostfwd=tcp:127.0.0.1:${port}-${GUEST_IP}:${PORTS[name as keyof typeof PORTS]}`,
    );
    return [
      // With -icount a busy guest's clock counts instructions, so timeouts act as on a slow real machine, whatever the host's load.
      ...(hasKvm(this.architecture)
        ? '-accel kvm -cpu host'
        : `-accel tcg,tb-size=1024 -icount shift=0 -cpu ${cpu}`
      ).split(' '),
      ...`-machine ${board} -smp 1 -m 2048 -nodefaults -display none -no-reboot -qmp stdio -kernel kernel -initrd initrd`.split(
        ' ',
      ),
      ...['-append', `root=/dev/vda ro console=${console} mitigations=off norandmaps init_on_alloc=0`],
      // The host's cache is the disk's: it outlives a power cut. Reads are as slow as those of a cloud's small disk.
      ...['-drive', 'file=disk.qcow2,if=virtio,cache=unsafe,throttling.iops-read=3000,throttling.bps-read=125000000'],
      ...['-drive', 'file=transfer.raw,if=virtio,format=raw,readonly=on'],
      ...['-netdev', `user,id=lan,restrict=on,ipv6=off,net=192.0.2.0/24,${forwards.join()}`],
      ...'-device virtio-net-pci,netdev=lan,romfile= -device virtio-rng-pci -serial file:console'.split(' '),
    ];
  }

  /** Switches the machine on, or resumes a saved state, and waits for ssh. */
  async boot(state?: string): Promise<void> {
    await this.cutPower();
    for (const name of Object.keys(PORTS) as (keyof typeof PORTS)[]) this.ports[name] = await freePort();
    const args = [...this.#arguments(), ...(state === undefined ? [] : ['-loadvm', state])];
    const qemu = spawn(qemuProgramOf(this.architecture), args, {
      cwd: this.folder,
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    this.#qemu = qemu;
    this.#answers = createInterface(qemu.stdout)[Symbol.asyncIterator]();
    await this.#monitor('qmp_capabilities');
    await until(`ssh (see ${this.path('console')})`, () => this.run('true'));
  }

  async #monitor(execute: string, given: object = {}): Promise<unknown> {
    this.#qemu?.stdin?.write(`${JSON.stringify({ execute, arguments: given })}\n`);
    for (;;) {
      const line = (await this.#answers?.next())?.value;
      const answer = JSON.parse(line ?? '{"error":"QEMU has exited"}') as { return?: unknown; error?: unknown };
      if (answer.error !== undefined) throw new Error(`${execute}: ${JSON.stringify(answer.error)}`);
      if (answer.return !== undefined) return answer.return;
    }
  }

  /** Saves memory and disk. */
  async save(state: string): Promise<void> {
    const said = await this.#monitor('human-monitor-command', { 'command-line': `savevm ${state}` });
    if (said !== '') throw new Error(`savevm: ${JSON.stringify(said)}`);
  }

  async hasState(state: string): Promise<boolean> {
    return (await runOnHost('qemu-img', ['snapshot', '-lU', this.path('disk.qcow2')])).includes(` ${state} `);
  }

  get #isOn(): boolean {
    return this.#qemu?.exitCode === null && this.#qemu.signalCode === null;
  }

  async cutPower(): Promise<void> {
    if (this.#isOn && this.#qemu?.kill('SIGKILL')) await once(this.#qemu, 'exit');
    rmSync(this.path('ssh'), { force: true });
  }

  async shutDown(): Promise<void> {
    await this.run('systemctl reboot').catch(() => undefined); // The connection may end first.
    await until('the shutdown', () => Promise.resolve(!this.#isOn));
  }

  /** Runs a line of bash as root. */
  run(line: string, input = ''): Promise<string> {
    const options =
      `BatchMode=yes IdentitiesOnly=yes StrictHostKeyChecking=no UserKnownHostsFile=/dev/null ConnectTimeout=60
      KexAlgorithms=curve25519-sha256 ControlMaster=auto ControlPath=ssh ControlPersist=1h`.split(/\s+/);
    const args = ['-F', 'none', '-q', '-i', 'key', '-p', `${this.ports.ssh}`, ...options.map((one) => `-o${one}`)];
    return runOnHost('ssh', [...args, 'root@127.0.0.1', line], { input, cwd: this.folder });
  }

  /** Copies a file to the guest through its second disk, which is much quicker than ssh. */
  async copy(file: string, to: string): Promise<void> {
    await runOnHost('dd', [`if=${file}`, `of=${this.path('transfer.raw')}`, 'bs=1M', 'conv=notrunc']);
    const { size } = statSync(file);
    await this.run(
      `dd if=/dev/vdb of=${to} iflag=direct bs=1M count=${Math.ceil(size / 2 ** 20)} && truncate -s ${size} ${to}`,
    );
  }

  /** Runs the host's kubectl, with the kubeconfig that states.ts has fetched. */
  kubectl(line: string, input = ''): Promise<string> {
    const server = ['-s', `https://127.0.0.1:${this.ports.api}`, '--tls-server-name', GUEST_IP];
    const files = ['--kubeconfig', this.path('kubeconfig'), '--cache-dir', this.path('cache')];
    return runOnHost(kubectlPath ?? 'kubectl', [...server, ...files, ...line.split(' ')], { input });
  }
}
