/** Opens a stream to a Pod's kubelet, and reports errors with Kubernetes' wording. */
import { ApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';

/** The refusal of a control plane without kubelets, such as that of `kontiki run`. */
export const noKubeletsError = (): ApiError =>
  new ApiError(503, 'ServiceUnavailable', "this cluster's Pods are simulated: there is no container to reach");

/**
 * Opens the stream. @throws ApiError 400 for a Pod without a node or if the kubelet rejects the request, 500 if the
 * kubelet is unreachable.
 */
export async function openKubeletStream(
  streams: Peers,
  pod: Pod,
  what: { method: 'kubelet.logs' | 'kubelet.exec' | 'kubelet.dial'; header: unknown },
): Promise<ByteStream> {
  const name = pod.metadata.name ?? '';
  const node = pod.spec?.nodeName ?? '';
  if (node === '') throw badRequest(`pod ${name} does not have a host assigned`);
  try {
    return await streams.openStream(node, what.method, what.header);
  } catch (error) {
    if (isKontikiError(error, 'WIRE_UNREACHABLE')) {
      const message = `the kubelet of node ${node}, which runs pod ${name}, cannot be reached: ${error.message}`;
      throw new ApiError(500, 'InternalError', message, { details: {}, cause: error });
    }
    throw kubeletErrorToApiError(error, pod);
  }
}

/** Converts a kubelet's error to an API error. A Pod that the kubelet does not know is either new or being removed. */
export function kubeletErrorToApiError(error: unknown, { metadata, spec, status }: Pod): unknown {
  const name = metadata.name ?? '';
  if (isKontikiError(error, 'KUBELET_NO_POD')) {
    if ((status?.containerStatuses ?? []).length === 0) {
      const container = spec?.containers[0]?.name ?? '';
      return badRequest(`container "${container}" in pod "${name}" is waiting to start: ContainerCreating`);
    }
    return new ApiError(404, 'NotFound', `pods "${name}" not found`, { details: { name, kind: 'pods' } });
  }
  return isKontikiError(error) ? badRequest(error.message) : error;
}
