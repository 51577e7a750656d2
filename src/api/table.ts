/**
 * `kubectl get`: objects as rows of a meta.k8s.io/v1 Table, with the columns of Kubernetes.
 * Read next: tables/ (the columns and cells of each kind).
 */
import type { ApiKind, TableCell, TableColumn } from './kind.ts';
import type { KubeObject } from './object.ts';

export interface TableOptions {
  /** Ages are relative to this time. */
  nowMs: number;
  /** The part of the object that each row includes; kubectl asks for Metadata. */
  includeObject: 'None' | 'Metadata' | 'Object';
  /** The requested version of meta.k8s.io. Default: v1. */
  version?: 'v1' | 'v1beta1';
  /** If false, the column definitions are omitted, as in all events of a watch after the first. The default is true. */
  withColumns?: boolean;
  listMeta?: { resourceVersion?: string; continue?: string; remainingItemCount?: number };
}

export interface MetaTable {
  kind: 'Table';
  apiVersion: string;
  metadata: { resourceVersion?: string; continue?: string; remainingItemCount?: number };
  columnDefinitions: readonly TableColumn[];
  rows: { cells: TableCell[]; object?: unknown }[];
}

export function buildMetaTable(kind: ApiKind, objects: readonly KubeObject[], options: TableOptions): MetaTable {
  const apiVersion = `meta.k8s.io/${options.version ?? 'v1'}`;
  return {
    kind: 'Table',
    apiVersion,
    metadata: options.listMeta ?? {},
    columnDefinitions: options.withColumns === false ? [] : kind.columns,
    rows: objects.map((object) => {
      const cells = kind.cells(object, options.nowMs);
      if (options.includeObject === 'None') return { cells };
      if (options.includeObject === 'Object') return { cells, object };
      return { cells, object: toPartialObjectMetadata(object, apiVersion) };
    }),
  };
}

/** An object reduced to its metadata. */
export function toPartialObjectMetadata(object: KubeObject, apiVersion = 'meta.k8s.io/v1'): KubeObject {
  return { kind: 'PartialObjectMetadata', apiVersion, metadata: object.metadata };
}
