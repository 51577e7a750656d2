/** POST /run/NAMESPACE/POD/CONTAINER?cmd=…: runs a command and returns its output in a single response. */
import type { Pod } from '#src/api/objects/pod.ts';
import { LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ApiExchange } from '../exchange.ts';
import { openKubeletStream } from '../kubelet-stream.ts';
import { encodeExecOutcome, EXEC_MESSAGE_BYTES_MAX, execRequestOf } from '../pod-exec.ts';

const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;

/**
 * Serves the request. The kubelet's stream has the channels 1 (stdout), 2 (stderr) and 3 (the outcome). @throws
 * ApiError.
 */
export async function serveKubeletRun(
  exchange: ApiExchange,
  { streams, pod, query }: { streams: Peers; pod: Pod; query: URLSearchParams },
): Promise<void> {
  const asked = new URLSearchParams(query);
  // The `cmd` string is split into arguments at spaces, as Kubernetes' kubelet does.
  for (const word of (query.get('cmd') ?? '').split(' ')) if (word !== '') asked.append('command', word);
  for (const option of ['stdout', 'stderr']) asked.set(option, 'true');
  const stream = await openKubeletStream(streams, pod, {
    method: 'kubelet.exec',
    header: execRequestOf(asked, pod, false),
  });
  exchange.response.onClose(() => stream.cancel('the client went away'));
  const reader = new LengthPrefixedFrameReader(EXEC_MESSAGE_BYTES_MAX);
  const said: Uint8Array[] = [];
  let bytes = 0;
  let failure = '';
  for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
    for (const message of reader.push(chunk)) {
      const payload = message.slice(1);
      if (message[0] === 3) failure = new TextDecoder().decode(encodeExecOutcome('', payload));
      else if (bytes < OUTPUT_BYTES_MAX) {
        said.push(payload);
        bytes += payload.length;
      }
    }
  const text = said.map((part) => new TextDecoder().decode(part)).join('');
  exchange.sendText(failure === '' ? 200 : 500, failure === '' ? text : `${text}${failure}\n`);
}
