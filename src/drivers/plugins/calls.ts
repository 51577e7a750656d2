/** Makes gRPC calls to plug-ins over their Unix sockets. */
import { Client, credentials, type ServiceError, status as codes } from '@grpc/grpc-js';
import { KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { PluginStreamHandlers } from '#src/base/ports/plugins.ts';
import type { GrpcServiceDefinition } from '../system/messages.ts';
import { PLUGIN_SERVICES } from './schema.ts';
import { shortenSocketPath } from './socket-path.ts';

const MESSAGE_BYTES_MAX = 16 * 1024 * 1024;

export interface PluginCalls {
  /**
   * Makes a unary call. `method` has the form csi.v1.Node/NodeGetInfo.
   * @throws PLUGIN_UNKNOWN, PLUGIN_UNAVAILABLE, PLUGIN_REFUSED.
   */
  call: (path: string, method: string, request: object, timeoutMs: number, signal?: AbortSignal) => Promise<object>;
  /** Starts a streaming call, and returns a function that cancels it. */
  follow: (path: string, method: string, followed: PluginStreamHandlers) => () => void;
  /** Closes the connection to this socket. */
  forget: (path: string) => void;
  close: () => void;
}

export function createPluginCalls(): PluginCalls {
  const clients = new Map<string, Promise<Client>>();

  const clientOf = (path: string): Promise<Client> => {
    const known = clients.get(path);
    if (known !== undefined) return known;
    const made = connect(path);
    clients.set(path, made);
    made.catch(() => clients.delete(path));
    return made;
  };
  const forget = (path: string): void => {
    void clients.get(path)?.then(
      (client) => client.close(),
      () => undefined,
    );
    clients.delete(path);
  };

  const definitionOf = (method: string): GrpcServiceDefinition[string] => {
    const [service = '', name = ''] = method.split('/');
    const definition = PLUGIN_SERVICES[service]?.[name];
    if (definition === undefined)
      throw new KontikiError(
        'PLUGIN_UNKNOWN',
        `'${method}' is not a method of the plug-in APIs that Kontiki calls`,
        'never',
      );
    return definition;
  };

  const call: PluginCalls['call'] = async (path, method, request, timeoutMs, signal) => {
    const definition = definitionOf(method);
    const client = await clientOf(path);
    signal?.throwIfAborted();
    return await new Promise((resolve, reject) => {
      const cancel = (): void => pending.cancel();
      const pending = client.makeUnaryRequest(
        definition.path,
        definition.requestSerialize,
        definition.responseDeserialize,
        request,
        { deadline: Date.now() + timeoutMs },
        (error, answer) => {
          signal?.removeEventListener('abort', cancel);
          if (error === null && answer !== undefined) resolve(answer);
          else reject(faultOf(error, method));
        },
      );
      signal?.addEventListener('abort', cancel);
    });
  };

  const follow = (path: string, method: string, { heard, ended }: PluginStreamHandlers): (() => void) => {
    const { path: at, requestSerialize, responseDeserialize } = definitionOf(method);
    let end = (): void => void (isOver = true);
    let isOver = false;
    const over = (error: ServiceError | null): void => {
      if (!isOver) ended(faultOf(error, method));
      isOver = true;
    };
    clientOf(path).then((client) => {
      if (isOver) return;
      const stream = client.makeServerStreamRequest(at, requestSerialize, responseDeserialize, {});
      end = () => {
        isOver = true;
        stream.cancel();
      };
      stream.on('data', (message: object) => {
        if (!isOver) heard(message);
      });
      stream.on('error', over);
      stream.on('end', () => over(null));
    }, over);
    return () => end();
  };

  return {
    call,
    follow,
    forget,
    close() {
      for (const path of [...clients.keys()]) forget(path);
    },
  };
}

async function connect(path: string): Promise<Client> {
  // A socket path is not a valid gRPC authority, so a default one is set.
  const options = { 'grpc.default_authority': 'localhost', 'grpc.max_receive_message_length': MESSAGE_BYTES_MAX };
  return new Client(`unix://${await shortenSocketPath(path)}`, credentials.createInsecure(), options);
}

function faultOf(error: ServiceError | null, method: string): KontikiError {
  const call = method.slice(method.indexOf('/') + 1);
  const said = error?.details || error?.message || 'no answer';
  const isSilent = error === null || [codes.UNAVAILABLE, codes.DEADLINE_EXCEEDED].includes(error.code);
  if (isSilent)
    return new KontikiError('PLUGIN_UNAVAILABLE', `the plug-in does not answer ${call}: ${said}`, 'later', error);
  const name = codes[error.code] ?? String(error.code);
  return new KontikiError('PLUGIN_REFUSED', `${FIXED_TEXTS.grpcStatus} ${name} desc = ${said}`, 'later', error);
}
