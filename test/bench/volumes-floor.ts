/**
 * The floor for a replicated volume: the least that Node and FUSE need to keep two copies. It has the volume's loop device
 * and file system, but no TLS, checksums, marks or leases, and makes each disk call on the main thread.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attach, cleanUp, format, mountDevice, unmount } from '#src/volumes/process/devices/device.ts';

const PROGRAM = join(import.meta.dirname, 'volumes-floor-process.ts');
const START_MS = 30_000;

export class FloorVolume {
  /** Where the file system is mounted. */
  readonly path: string;
  readonly #fuseFolder: string;
  readonly #copies: readonly [string, string];
  readonly #children: ChildProcess[] = [];

  /** The writer's copy is in `folder`, and the other in `secondFolder`. */
  constructor(folder: string, secondFolder: string) {
    this.path = join(folder, 'floor.mounted');
    this.#fuseFolder = join(folder, 'floor.fuse');
    this.#copies = [join(folder, 'floor.first'), join(secondFolder, 'floor.second')];
  }

  get pids(): number[] {
    return this.#children.map(({ pid }) => pid!);
  }

  async start(bytes: number): Promise<void> {
    for (const copy of this.#copies) {
      writeFileSync(copy, '');
      truncateSync(copy, bytes);
    }
    const port = await this.#spawn('copy', this.#copies[1]);
    await this.#spawn('writer', this.#copies[0], port, this.#fuseFolder);
    const device = await attach(this.#fuseFolder);
    await format(device, 'ext4');
    await mountDevice(device, 'ext4', this.path, []);
  }

  /** Unmounts the file system, and throws if the copies differ: the floor would then have skipped some work. */
  async verify(): Promise<void> {
    await unmount(this.path);
    const [first, second] = this.#copies;
    if (!readFileSync(first).equals(readFileSync(second))) throw new Error("the floor's two copies differ");
  }

  async end(): Promise<void> {
    try {
      await cleanUp(this.#fuseFolder);
    } finally {
      for (const child of this.#children) child.kill();
    }
  }

  /** Returns the line that the process prints when it is ready. */
  async #spawn(...args: string[]): Promise<string> {
    const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
    this.#children.push(child);
    const [line] = (await once(child.stdout, 'data', { signal: AbortSignal.timeout(START_MS) })) as [Buffer];
    return line.toString().trim();
  }
}
