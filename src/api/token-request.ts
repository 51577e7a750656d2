/** The body of POST serviceaccounts/NAME/token. */
import type { KubeObject, ObjectMeta } from './object.ts';

/** An authentication.k8s.io/v1 TokenRequest. */
export interface TokenRequestObject extends KubeObject {
  metadata?: ObjectMeta;
  spec?: {
    audiences?: string[];
    expirationSeconds?: number;
    boundObjectRef?: { kind?: string; apiVersion?: string; name?: string; uid?: string };
  };
  status?: { token: string; expirationTimestamp: string };
}
