/** The kinds that the model checker's API serves: the built-in ones, and those of the story's CRDs. */
import { kindOfCrdVersion } from '#src/api/custom/custom-kinds.ts';
import { type ApiKind, BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';

type Definition = Parameters<typeof kindOfCrdVersion>[0];

/** Each resource is kept in one version: the preferred one of a built-in kind, and the stored one of a custom kind. */
export class StoryKinds {
  readonly all: ApiKind[] = [];
  /** The further versions of custom kinds that need no webhook, and so differ only in their `apiVersion`. */
  readonly otherVersions: ApiKind[] = [];
  readonly #byResource = new Map<string, ApiKind>();
  readonly #served = [...BUILT_IN_KINDS];

  constructor() {
    for (const kind of BUILT_IN_KINDS) this.#add(kind);
  }

  /** `stored` is the definition as the registry has stored it, with its defaults. */
  define(stored: KubeObject): void {
    const definition = stored as Definition;
    for (const version of definition.spec.versions) {
      const kind = kindOfCrdVersion(definition, version);
      if (version.storage) this.#add(kind);
      else if (version.served && definition.spec.conversion?.strategy !== 'Webhook') this.otherVersions.push(kind);
      if (version.served) this.#served.push(kind);
    }
  }

  /** Finds a kind in any version that a cluster would serve. */
  served({ apiVersion, kind }: { apiVersion: string; kind: string }): ApiKind | undefined {
    return this.#served.find((one) => one.kind === kind && one.apiVersion === apiVersion);
  }

  isServedAs(kept: ApiKind, apiVersion: string | undefined): boolean {
    return [kept, ...this.otherVersions].some(
      (one) => one.storagePrefix === kept.storagePrefix && one.apiVersion === apiVersion,
    );
  }

  ofResource({ group, resource }: Pick<ResourceRef, 'group' | 'resource'>): ApiKind | undefined {
    return this.#byResource.get(`${resource}.${group}`);
  }

  /** Without an `apiVersion`, a custom kind goes before a built-in one of its name. */
  named(name: string, apiVersion?: string): ApiKind | undefined {
    const group = apiVersion?.slice(0, Math.max(0, apiVersion.indexOf('/')));
    const same = this.all.filter((kind) => kind.kind === name && (group ?? kind.group) === kind.group);
    return same.find(({ custom }) => custom !== undefined) ?? same[0];
  }

  #add(kind: ApiKind): void {
    if (this.ofResource(kind) !== undefined) return;
    this.#byResource.set(`${kind.resource}.${kind.group}`, kind);
    this.all.push(kind);
  }
}
