/** Writes the objects that a cluster derives from exports, if they differ from the last write, and deletes obsolete ones. */
import { isApiError } from '#src/api/api-error.ts';
import { importedServiceName } from '#src/api/clusterset.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, type ResourceRef, SERVICES } from '#src/api/resources.ts';
import { MULTICLUSTER_SERVICE_LABEL } from '#src/api/well-known.ts';
import type { Client } from '#src/client/client.ts';
import type { LocalObjectCache } from '#src/federation/workloads/local-objects.ts';
import type { PropagationErrors } from '#src/federation/workloads/object-errors.ts';
import type { ServiceKey } from './exports.ts';

export const SERVICE_IMPORT_TYPE = 'multicluster.x-k8s.io/v1beta1/ServiceImport';
const MANAGER = 'kontiki-federation';

export const serviceKeyOfObject = ({ metadata }: KubeObject): ServiceKey => `${metadata?.namespace}/${metadata?.name}`;

/** The exported name that a Service was derived from; undefined for an ordinary Service. */
export function exportedNameOfService({ metadata }: KubeObject): string | undefined {
  const name = metadata?.labels?.[MULTICLUSTER_SERVICE_LABEL];
  return name !== undefined && metadata?.name === importedServiceName(name) ? name : undefined;
}

interface Applying {
  term: number;
  isThere: boolean;
}

interface Leftovers {
  /** The exports that currently exist. */
  wanted: ReadonlyMap<ServiceKey, unknown>;
  services: ReadonlyMap<ServiceKey, Service>;
  slicesOf: (service: ServiceKey) => readonly EndpointSlice[];
}

export class ServiceImportWriter {
  readonly #client: Client;
  readonly #local: LocalObjectCache;
  readonly #errors: PropagationErrors;
  /** The last written text of each object, so that it is written only when it changes. */
  readonly #written = new Map<string, string>();

  constructor(client: Client, local: LocalObjectCache, errors: PropagationErrors) {
    this.#client = client;
    this.#local = local;
    this.#errors = errors;
  }

  /** True if nothing has been written since `forget`. */
  get isEmpty(): boolean {
    return this.#written.size === 0;
  }

  forget(): void {
    this.#written.clear();
  }

  async apply(resource: ResourceRef, object: KubeObject, { term, isThere }: Applying): Promise<void> {
    const { name = '', namespace = '' } = object.metadata ?? {};
    const key = `${resource.resource}/${namespace}/${name}`;
    const text = JSON.stringify(object);
    // An unchanged object is written again if it is missing, because someone may have deleted it.
    if (isThere && this.#written.get(key) === text) return;
    const options = { namespace, term, fieldManager: MANAGER, force: true };
    await this.#errors.attempt(() => this.#client.patch(resource, name, { type: 'apply', body: object }, options));
    this.#written.set(key, text);
  }

  async showImport(object: KubeObject, how: Applying): Promise<void> {
    const resource = this.#local.resourceOf(SERVICE_IMPORT_TYPE);
    const { status, ...fields } = object as KubeObject & { status?: object };
    const key = `status/${serviceKeyOfObject(object)}`;
    const text = JSON.stringify(object);
    if (resource === undefined || (how.isThere && this.#written.get(key) === text)) return;
    await this.apply(resource, fields, how);
    const { name = '', namespace = '' } = object.metadata ?? {};
    const options = { namespace, subresource: 'status', term: how.term };
    await this.#client.patch(resource, name, { type: 'merge', body: { status } }, options);
    this.#written.set(key, text);
  }

  async removeSlices(known: readonly EndpointSlice[], wanted: readonly EndpointSlice[], term: number): Promise<void> {
    const names = new Set(wanted.map(({ metadata }) => metadata.name));
    for (const { metadata } of known) {
      if (!names.has(metadata.name)) await this.#delete(ENDPOINT_SLICES, { metadata }, term);
    }
  }

  /**
   * Deletes all objects derived from a Service name that no cluster exports any more. Returns true if there was nothing
   * to delete.
   */
  async removeImports({ wanted, services, slicesOf }: Leftovers, term: number): Promise<boolean> {
    let isAllGone = true;
    const resource = this.#local.resourceOf(SERVICE_IMPORT_TYPE);
    for (const one of this.#local.of(SERVICE_IMPORT_TYPE)) {
      if (resource === undefined || wanted.has(serviceKeyOfObject(one))) continue;
      isAllGone = false;
      await this.#errors.apart('import', serviceKeyOfObject(one), () => this.#delete(resource, one, term));
    }
    // The derived Service is deleted last, because as long as it exists, the next leader can see that the cleanup is
    // unfinished.
    for (const service of services.values()) {
      const name = exportedNameOfService(service);
      if (name === undefined || wanted.has(`${service.metadata.namespace}/${name}`)) continue;
      isAllGone = false;
      await this.#errors.apart('import', serviceKeyOfObject(service), async () => {
        await this.removeSlices(slicesOf(serviceKeyOfObject(service)), [], term);
        await this.#delete(SERVICES, service, term);
      });
    }
    return isAllGone;
  }

  async #delete(resource: ResourceRef, { metadata = {} }: KubeObject, term: number): Promise<void> {
    const { name = '', namespace = '' } = metadata;
    for (const key of [`${resource.resource}/${namespace}/${name}`, `status/${namespace}/${name}`])
      this.#written.delete(key);
    try {
      await this.#errors.attempt(() => this.#client.delete(resource, name, { namespace, term }));
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
    }
  }
}
