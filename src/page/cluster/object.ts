/**
 * The types of Kubernetes objects in the dashboard. They are separate so that code that runs without a browser can use
 * them too.
 */
export interface PageOwnerReference {
  apiVersion: string;
  kind: string;
  name: string;
  uid: string;
  controller?: boolean;
}

/** An object of any kind. Code that knows the kind reads the fields other than `metadata`. */
export interface DashboardKubeObject {
  apiVersion?: string;
  kind?: string;
  metadata: {
    name: string;
    namespace?: string;
    uid?: string;
    resourceVersion?: string;
    creationTimestamp?: string;
    deletionTimestamp?: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
    ownerReferences?: PageOwnerReference[];
    finalizers?: string[];
    managedFields?: { manager?: string; operation?: string; time?: string; subresource?: string }[];
  };
  spec?: Record<string, unknown>;
  status?: Record<string, unknown>;
  [field: string]: unknown;
}
