/** A replicated volume on `DiskMachines`: its claim and Pod, what the cluster reports about it, and its copies' files. */
import { execFile } from 'node:child_process';
import { closeSync, fsyncSync, openSync, readSync, writeSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { promisify } from 'node:util';
import { errorMessageOf } from '#src/base/errors.ts';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import type { DiskMachine, DiskMachines } from '#test/support/disk-machines.ts';
import { eventually } from '#test/support/lab.ts';

export const DEADLINE_MS = 180_000;
const BLOCK_BYTES = 4096;
const SNAPSHOT = { apiGroup: 'snapshot.storage.k8s.io', kind: 'VolumeSnapshot' };

const contentOf = (text: string): string => `yes '${text}' | head -c ${4 * 2 ** 20}`;

export class VolumeUnderTest {
  /** The name of the claim and of its Deployment. */
  readonly name: string;
  readonly #machines: DiskMachines;
  #id: string | undefined;

  constructor(machines: DiskMachines, name: string) {
    this.#machines = machines;
    this.name = name;
  }

  /** Creates the claim. `spec` adds to the defaults, or replaces them. */
  async claim(storage: string, spec: object = {}): Promise<void> {
    const defaults = { storageClassName: 'replicated', accessModes: ['ReadWriteOnce'] };
    await this.#machines.apply({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name: this.name },
      spec: { ...defaults, resources: { requests: { storage } }, ...spec },
    });
  }

  /** Creates a Deployment with a container for each shell script. The scripts find the volume at /mnt. */
  async deploy(scripts: Record<string, string>, replicas = 1, sidecars: object[] = []): Promise<void> {
    const labels = { app: this.name };
    const containers = Object.entries(scripts).map(([name, script]) => ({
      name,
      image: 'host',
      command: ['unshare', '--mount', 'sh', '-ec', `mount --bind "$KONTIKI_VOLUME_DATA" /mnt; cd /mnt\n${script}`],
      volumeMounts: [{ name: 'data', mountPath: '/data' }],
    }));
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: this.name } }];
    const spec = {
      hostNetwork: true,
      terminationGracePeriodSeconds: 2,
      containers: [...containers, ...sidecars],
      volumes,
    };
    await this.#machines.apply({
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name: this.name },
      spec: {
        replicas,
        strategy: { type: 'Recreate' },
        selector: { matchLabels: labels },
        template: { metadata: { labels }, spec },
      },
    });
    const available = ['wait', '--for=condition=Available', `--timeout=${DEADLINE_MS}ms`, `deployment/${this.name}`];
    await this.#machines.kubectl(available);
  }

  /** Runs a shell script in the volume's folder, and returns its output. */
  exec(script: string): Promise<string> {
    const command = ['sh', '-ec', `cd "$KONTIKI_VOLUME_DATA"; ${script}`];
    return this.#machines.kubectl(['exec', `deployment/${this.name}`, '--', ...command]);
  }

  /** Overwrites a file of 4 MiB with lines of this text, and syncs it. */
  async writeFile(text: string): Promise<void> {
    await this.exec(`${contentOf(text)} | dd of=file conv=notrunc,fsync bs=1M iflag=fullblock status=none; sync .`);
  }

  /** Throws unless that file has this text. The read bypasses the page cache. */
  async checkFile(text: string): Promise<void> {
    await this.exec(`[ "$(dd if=file iflag=direct bs=1M | cksum)" = "$(${contentOf(text)} | cksum)" ]`);
  }

  /** Takes a VolumeSnapshot, and waits until it is ready. */
  async snapshot(name: string): Promise<void> {
    await this.#machines.apply({
      apiVersion: `${SNAPSHOT.apiGroup}/v1`,
      kind: SNAPSHOT.kind,
      metadata: { name },
      spec: { source: { persistentVolumeClaimName: this.name } },
    });
    const isReady = ['get', 'volumesnapshot', name, '-o', 'jsonpath={..readyToUse}'];
    await eventually(`the snapshot ${name} is ready`, DEADLINE_MS, async () =>
      (await this.#machines.kubectl(isReady)).includes('true'),
    );
  }

  /** Creates the claim from a VolumeSnapshot, with a Pod that does nothing. */
  async restore(snapshot: string, storage: string): Promise<void> {
    await this.claim(storage, { dataSource: { ...SNAPSHOT, name: snapshot } });
    await this.deploy({ idle: 'exec sleep infinity' });
  }

  /** Returns the volume as `kontiki volume` reports it, as soon as that satisfies `holds`. */
  when(what: string, holds: (view: VolumeView) => boolean): Promise<VolumeView> {
    return eventually(what, DEADLINE_MS, async () => {
      const { volumes } = JSON.parse(await this.#machines.any.kontiki('volume', '--json')) as VolumesView;
      const view = volumes.find(({ claim }) => claim === `default/${this.name}`);
      if (view === undefined || !holds(view)) throw new Error(JSON.stringify(view));
      this.#id = view.id;
      return view;
    });
  }

  inSync(): Promise<VolumeView> {
    return this.when(
      `all copies of ${this.name} are in sync`,
      ({ copies, wanted }) =>
        copies.length === wanted &&
        copies.every(({ state, isThere, isUnconfirmed }) => state === 'whole' && isThere && isUnconfirmed !== true),
    );
  }

  /** Waits until all copies are in sync, and returns the writer's machine and another one that has a copy. */
  async placement(): Promise<{ writer: DiskMachine; other: DiskMachine }> {
    const { writer, copies } = await this.inSync();
    const other = copies.find(({ node }) => node !== writer)?.node;
    return { writer: this.#machines.named(writer), other: this.#machines.named(other) };
  }

  /** Runs `kontiki volume verify`, which fails unless the copies are equal. */
  verify(): Promise<string> {
    return this.#machines.any.kontiki('volume', 'verify', this.name);
  }

  /** Stops the Pods, and compares the copies. */
  async stopAndCompareCopies(): Promise<void> {
    await this.#machines.kubectl(['scale', `deployment/${this.name}`, '--replicas=0']);
    await this.compareCopies();
  }

  /** Waits until the volume is unused, and compares the files of the copies byte for byte. Throws if they differ. */
  async compareCopies(): Promise<void> {
    // A shared volume has no writer between two file servers, and the next one writes its journal. Each writer has a
    // generation of its own, so a comparison counts only if the generation is the same after it.
    const { view, differences } = await eventually(`${this.name} stays released`, DEADLINE_MS, async () => {
      const released = await this.when(`${this.name} is released`, ({ writer }) => writer === undefined);
      const found = await this.#differencesOf(await this.inSync());
      const after = await this.inSync();
      if (after.generation !== released.generation) throw new Error(`it was used again: ${JSON.stringify(after)}`);
      return { view: after, differences: found };
    });
    if (differences !== '') throw new Error(`the copies of ${this.name} differ: ${differences}${JSON.stringify(view)}`);
  }

  async #differencesOf({ copies }: VolumeView): Promise<string> {
    const [first = '', ...others] = copies.map(({ node }) => this.fileOn(this.#machines.named(node)));
    const compare = (other: string): Promise<string> =>
      promisify(execFile)('cmp', [first, other]).then(
        () => '',
        (error: unknown) => `${(error as { stdout?: string }).stdout}${errorMessageOf(error)}`,
      );
    return (await Promise.all(others.map(compare))).join('');
  }

  /** Returns the path of a file of a machine's copy. */
  fileOn(machine: DiskMachine, name = 'data'): string {
    return machine.pathOf('volumes/copies', this.#id ?? '', name);
  }

  /** Returns the offsets of the blocks of a copy that contain `text`. */
  async findBlocks(machine: DiskMachine, text: string): Promise<number[]> {
    const offsets: number[] = [];
    const chunk = Buffer.alloc(1024 * BLOCK_BYTES);
    await using file = await open(this.fileOn(machine));
    for (let at = 0; ; at += chunk.length) {
      const read = chunk.subarray(0, (await file.read(chunk, 0, chunk.length, at)).bytesRead);
      if (read.length === 0) break;
      for (let found = read.indexOf(text); found >= 0;) {
        const block = found - (found % BLOCK_BYTES);
        offsets.push(at + block);
        found = read.indexOf(text, block + BLOCK_BYTES);
      }
    }
    if (offsets.length === 0) throw new Error(`the copy on ${machine.name} has no block with '${text}'`);
    return offsets;
  }

  /** Flips a bit in each of these blocks of a copy, as a failing disk does. */
  rot(machine: DiskMachine, offsets: readonly number[]): void {
    const file = openSync(this.fileOn(machine), 'r+');
    const byte = Buffer.alloc(1);
    for (const offset of offsets) {
      readSync(file, byte, 0, 1, offset + BLOCK_BYTES / 2);
      writeSync(file, Buffer.of(byte[0]! ^ 1), 0, 1, offset + BLOCK_BYTES / 2);
    }
    fsyncSync(file);
    closeSync(file);
  }

  /** Waits until a copy has no known damage and reports at least `blocks` repaired blocks. Returns their number. */
  async repairedOn({ name }: DiskMachine, blocks: number): Promise<number> {
    const damageIn = ({ copies }: VolumeView) => copies.find(({ node }) => node === name)?.damage;
    const view = await this.when(`${blocks} blocks are repaired on ${name}`, (one) => {
      const { damagedBlocks = 0, repairedBlocks = 0 } = damageIn(one) ?? {};
      return damagedBlocks === 0 && repairedBlocks >= blocks;
    });
    return damageIn(view)?.repairedBlocks ?? 0;
  }
}
