/** The volume records that this process knows, and its requests to read and change them in the cluster. */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { AgentVolumePermission } from '#src/volumes/records/messages.ts';
import type { VolumeControlRequest, VolumeControlSocket } from './control.ts';

/** Called with each record that is at least as new as the known one. */
type Learned = (record: VolumeRecord, before: VolumeRecord | undefined) => void;

export class VolumeRecordCache {
  /** The cluster's id, or undefined if the servers run an earlier release. */
  cluster: string | undefined;
  readonly #records = new Map<string, VolumeRecord>();
  readonly #control: Pick<VolumeControlSocket, 'ask'>;
  readonly #learned: Learned;
  #learning = Promise.withResolvers<void>();

  constructor(control: Pick<VolumeControlSocket, 'ask'>, learned: Learned) {
    this.#control = control;
    this.#learned = learned;
  }

  get all(): ReadonlyMap<string, VolumeRecord> {
    return this.#records;
  }

  get(id: string): VolumeRecord | undefined {
    return this.#records.get(id);
  }

  /** Resolves when the next record arrives. */
  get nextRecord(): Promise<void> {
    return this.#learning.promise;
  }

  learn(record: VolumeRecord): void {
    const known = this.#records.get(record.id);
    if (known !== undefined && (known.revision ?? 0) > (record.revision ?? 0)) return;
    this.#records.set(record.id, record);
    this.#learned(record, known);
    this.#learning.resolve();
    this.#learning = Promise.withResolvers();
  }

  forget(id: string): void {
    this.#records.delete(id);
  }

  async ask(question: VolumeControlRequest): Promise<VolumeRecord | undefined> {
    const value = ((await this.#control.ask(question)) ?? undefined) as VolumeRecord | undefined;
    if (typeof value?.id === 'string') this.learn(value);
    return value;
  }

  /**
   * Asks the cluster whether agents have a permission. Servers of earlier releases do not support this request, and
   * allow everything.
   */
  async agentsMay(mayOpen: AgentVolumePermission): Promise<boolean> {
    return ((await this.#control.ask({ mayOpen })) as { isAllowed?: boolean } | null)?.isAllowed !== false;
  }

  /** Returns the locally cached volume record, fetching it if there is none. @throws VOLUME_UNKNOWN. */
  async record(id: string): Promise<VolumeRecord> {
    const record = this.#records.get(id) ?? (await this.ask({ record: id }));
    if (record === undefined) throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    return record;
  }

  /** Fetches the current volume record from the cluster. @throws VOLUME_UNKNOWN. */
  async newest(id: string): Promise<VolumeRecord> {
    const record = await this.ask({ record: id });
    if (!record) throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    return record;
  }

  /** Updates the volume record, retrying on a conflict. `to` returns undefined if there is nothing to do. */
  async change(id: string, to: (record: VolumeRecord) => VolumeRecord | undefined): Promise<VolumeRecord> {
    for (let attempt = 1; ; attempt += 1) {
      let record = await this.record(id);
      let wished = to(record);
      // The cluster rejects a change based on an outdated volume record, but it cannot detect a change that was wrongly
      // skipped. So a result of "nothing to do" is rechecked against the newest record.
      if (wished === undefined) {
        record = await this.newest(id);
        wished = to(record);
      }
      if (wished === undefined) return record;
      try {
        return (await this.ask({ change: { id, revision: record.revision ?? 0, to: wished } })) ?? wished;
      } catch (error) {
        if (attempt === 3) throw error;
        await this.ask({ record: id });
      }
    }
  }

  /** Removes a node as the volume's writer, if the record still names it. */
  async release(id: string, node: string): Promise<void> {
    const free = ({ writer, isLent: _isLent, ...others }: VolumeRecord): VolumeRecord | undefined =>
      writer === node ? others : undefined;
    await this.change(id, free).catch((error: unknown) => {
      if (!isKontikiError(error, 'VOLUME_UNKNOWN')) throw error;
    });
  }
}
