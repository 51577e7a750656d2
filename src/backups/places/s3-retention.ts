/**
 * What a bucket's own retention does to backups: versions keep deleted objects, Object Lock protects objects for a time
 * from their upload, and lifecycle rules delete by age.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { isFinalRefusal, type S3Client, undefinedIfRefused, xmlOf } from './s3-client.ts';
import { lifecycleRulesFor } from './s3-lifecycle.ts';
import { xmlElements, xmlValues } from './s3-xml.ts';
import type { LockRenewals, PlaceFindings } from './target.ts';

const DAY_MS = 86_400_000;
const SAFE_RULE = 'a lifecycle rule that expires noncurrent versions';

export class S3Retention {
  readonly #client: S3Client;
  readonly #crypto: Pick<Crypto, 'sha256'>;
  #isVersioned: boolean | undefined;
  /** Why deleted objects still take space, if that was seen. */
  #hiddenWhy: string | undefined;
  #lockWarning: string | undefined;
  #areLocksUnknown = false;

  constructor(client: S3Client, crypto: Pick<Crypto, 'sha256'>) {
    this.#client = client;
    this.#crypto = crypto;
  }

  /**
   * Deletes an object with all its versions. If the key may not delete versions, the object is only hidden, as is a
   * locked one with `hide`. Versions of objects that somebody else has deleted are never touched: they are what
   * versioning is for.
   */
  async remove(name: string, ifLocked: 'hide' | 'keep'): Promise<'removed' | 'locked'> {
    let why = 'its key may not list them';
    if (await this.#hasVersions())
      try {
        const versions = await this.#versionsOf(name);
        for (const versionId of versions) await this.#client.object(name, { method: 'DELETE', query: { versionId } });
        // Google lists versions by another name, and an empty list may therefore hide an object that exists.
        if (versions.length > 0) return 'removed';
        why = 'its listing names no ids of versions';
      } catch (error) {
        if (!isFinalRefusal(error)) throw error;
        if (isLockRefusal(error) && ifLocked === 'keep') return 'locked';
        why = isLockRefusal(error) ? 'they are locked' : `its key may not delete them (${error.reason})`;
      }
    try {
      const { headers } = await this.#client.object(name, { method: 'DELETE' });
      if (headers['x-amz-delete-marker'] === 'true' || this.#isVersioned === true) this.#hiddenWhy = why;
      return 'removed';
    } catch (error) {
      // Cloudflare's bucket locks have no versions, and refuse the deletion itself.
      if (ifLocked === 'keep' && isFinalRefusal(error) && isLockRefusal(error)) return 'locked';
      throw error;
    }
  }

  /**
   * Extends the locks of older files to that of the backup `name`, which needs them. The date is rounded up to a whole
   * day, so that frequent backups renew each file only once a day.
   */
  async renewLocks(name: string, needed: () => Promise<string[]>, renewals: LockRenewals): Promise<void> {
    if (!(await this.#hasVersions()) && this.#hiddenWhy === undefined) return;
    const lock = await this.#lockOf(name).catch((error: unknown) => {
      if (!isFinalRefusal(error)) throw error;
      this.#areLocksUnknown = true;
    });
    if (lock === undefined) return;
    try {
      const until = new Date(Math.ceil(lock.untilMs / DAY_MS) * DAY_MS).toISOString();
      const renewed = renewals.until(`${this.#client.url} ${lock.mode} ${until}`);
      const body = new TextEncoder().encode(
        `<Retention><Mode>${lock.mode}</Mode><RetainUntilDate>${until}</RetainUntilDate></Retention>`,
      );
      const headers = { 'x-amz-checksum-sha256': this.#crypto.sha256(body).toBase64() };
      for (const file of await needed()) {
        if (renewed.has(file)) continue;
        const request = { method: 'PUT', query: { retention: '' }, headers, body };
        await this.#client.object(file, request).catch(async (error: unknown) => {
          // A lock that already lasts longer cannot be shortened.
          if (((await this.#lockOf(file))?.untilMs ?? 0) < lock.untilMs) throw error;
        });
        renewed.add(file);
      }
    } catch (error) {
      this.#lockWarning = `the locks of older data that this backup needs were not renewed: ${errorMessageOf(error)}`;
    }
  }

  async findings(): Promise<PlaceFindings> {
    const configuration = await this.#client.configuration('lifecycle');
    const rules = lifecycleRulesFor(configuration, `${await this.#client.keyPrefix()}kontiki-`);
    const hidden = `the bucket keeps the versions of deleted backups, because ${this.#hiddenWhy}; ${SAFE_RULE} frees their space`;
    const isCleanedUp = rules.some(({ expiresOldVersions }) => expiresOldVersions);
    // The newest backup needs data of any age, so a rule that removes or archives by age breaks all backups at once.
    const harmful = rules.flatMap(({ title, harm }) =>
      harm === undefined
        ? []
        : `the bucket's lifecycle rule ${title} ${harm} objects by age, and the newest backup needs old ones; replace it with ${SAFE_RULE}`,
    );
    return {
      warnings: [...harmful, this.#lockWarning ?? []].flat(),
      notes: [
        ...(this.#hiddenWhy === undefined || isCleanedUp ? [] : [hidden]),
        ...(this.#areLocksUnknown
          ? ["the bucket's key may not read locks; if there are any, those of older data lapse"]
          : []),
      ],
    };
  }

  async #hasVersions(): Promise<boolean> {
    this.#isVersioned ??= xmlValues(await this.#client.configuration('versioning'), 'Status').length > 0;
    return this.#isVersioned;
  }

  /** Lists an object's versions, oldest first, so that a refusal midway never uncovers an older one. */
  async #versionsOf(name: string): Promise<string[]> {
    const key = (await this.#client.keyPrefix()) + name;
    const next = { 'key-marker': 'NextKeyMarker', 'version-id-marker': 'NextVersionIdMarker' };
    const ids: string[] = [];
    for await (const page of this.#client.pages(name, { versions: '' }, next))
      for (const entry of xmlElements(page, 'Version', 'DeleteMarker'))
        if (xmlValues(entry, 'Key')[0] === key) ids.push(...xmlValues(entry, 'VersionId'));
    return ids.toReversed();
  }

  async #lockOf(name: string): Promise<{ mode: string; untilMs: number } | undefined> {
    const xml = await this.#client
      .object(name, { method: 'GET', query: { retention: '' } })
      .then(xmlOf, (error: unknown) => {
        if (isFinalRefusal(error) && error.status === 403) throw error;
        return undefinedIfRefused(error);
      });
    const [mode] = xmlValues(xml, 'Mode');
    return mode ? { mode, untilMs: Date.parse(xmlValues(xml, 'RetainUntilDate')[0] ?? '') } : undefined;
  }
}

const isLockRefusal = ({ message }: Error): boolean =>
  /\b(lock|locked|WORM|retention|legal hold)\b/i.test(message.replace(/^\S+ \S+/, ''));
