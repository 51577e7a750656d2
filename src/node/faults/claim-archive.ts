/**
 * POST /cluster/v1/faults/files: the files of a Pod's volume as a tar archive. An experiment saves them when it has
 * failed, because its cluster is then removed.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { objectValidator, textValidator } from '#src/base/validators.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import { defineClusterRoute, readJsonRequestBody } from '../routes/cluster-route.ts';
import type { ServerContext } from '../shared-parts.ts';
import { podFaultRefusal } from './targets.ts';

const PACK = 'faults.pack';
const NAME = textValidator(/^[a-z0-9][-a-z0-9.]*$/, 'a name');
const REQUEST = objectValidator({ namespace: NAME, pod: NAME, volume: NAME });

export function createClaimArchiveRoute(
  context: ServerContext,
  kubelet: Pick<Kubelet, 'volumePathsOf'>,
): NodeHttpRoute {
  const { peers } = context;
  const { archives } = context.options.host;
  peers.onStream(PACK, async (_from, header, stream) => {
    const { uid, volume } = header as { uid: string; volume: string };
    const path = kubelet.volumePathsOf(uid).get(volume);
    if (path === undefined || archives === undefined) throw podFaultRefusal(`the volume ${volume} is not mounted`);
    const send = async (): Promise<void> => {
      for await (const chunk of archives.pack(path)) await stream.write(chunk);
      stream.end();
    };
    send().catch((error: unknown) => stream.cancel(errorMessageOf(error)));
    await Promise.resolve();
  });
  const client = context.clientOf('system:apiserver', 'system:masters');
  const route = defineClusterRoute('POST faults/files', 'administrator', async ({ request, response }) => {
    const { namespace, pod, volume } = parseRequest(await readJsonRequestBody(request));
    const { metadata, spec } = await client.get<Pod>(PODS, pod, { namespace });
    const stream = await peers.openStream(spec?.nodeName ?? '', PACK, { uid: metadata.uid, volume });
    stream.end();
    response.onClose(() => stream.cancel('the client has disconnected'));
    response.head(200, { 'content-type': 'application/x-tar' });
    try {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
        if (!response.write(chunk)) await response.drained();
      response.end();
    } catch (error) {
      // A response that ended normally would pass for a whole archive.
      response.abort(errorMessageOf(error));
    }
  });
  return { ...route, lasts: true };
}

function parseRequest(body: unknown): ReturnType<typeof REQUEST> {
  try {
    return REQUEST(body, '');
  } catch (error) {
    throw podFaultRefusal(errorMessageOf(error));
  }
}
