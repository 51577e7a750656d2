/**
 * A container that acts on the outside without touching a volume, and the judge of whether two Pods have done so at once.
 * It appends to a file that all machines see, so the order of the lines is the order of the acts, without any clock.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DiskMachine, DiskMachines } from '#test/support/disk-machines.ts';
import { eventually } from '#test/support/lab.ts';
import { DEADLINE_MS } from './volume-under-test.ts';

export class ActLog {
  readonly #file: string;

  constructor(machines: DiskMachines) {
    this.#file = join(machines.createSharedFolder('acts'), 'log');
    writeFileSync(this.#file, '');
  }

  /** Returns a container that acts ten times a second, after it has run `setup`. */
  container(name: string, setup = ':'): object {
    const fields = { NODE: 'spec.nodeName', POD: 'metadata.uid' };
    return {
      name,
      image: 'host',
      command: ['sh', '-ec', `${setup}; while sleep 0.1; do echo $NODE $POD >>${this.#file}; done`],
      env: Object.entries(fields).map(([key, fieldPath]) => ({ name: key, valueFrom: { fieldRef: { fieldPath } } })),
    };
  }

  get #acts(): string[] {
    return readFileSync(this.#file, 'utf8').split('\n').slice(0, -1);
  }

  /** The Pods that have acted after a newer one, each as `NODE UID`. */
  get doubled(): string[] {
    const seen: string[] = [];
    const doubled = new Set<string>();
    for (const pod of this.#acts) {
      if (!seen.includes(pod)) seen.push(pod);
      if (pod !== seen.at(-1)) doubled.add(pod);
    }
    return [...doubled];
  }

  /** Waits for `count` more acts on these machines. */
  async untilActsOn(machines: readonly DiskMachine[], count = 30): Promise<void> {
    const from = this.#acts.length;
    const isThere = (act: string): boolean => machines.some(({ name }) => act.startsWith(`${name} `));
    await eventually(`a Pod acts on ${machines.map(({ name }) => name).join(' or ')}`, DEADLINE_MS, () =>
      Promise.resolve(this.#acts.slice(from).filter(isThere).length >= count),
    );
  }
}
