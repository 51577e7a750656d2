/** The gRPC client for a CRI engine (containerd): its socket, deadlines, and the conversion of its errors to KontikiErrors. */
import { credentials, makeClientConstructor, type ServiceError, status as codes } from '@grpc/grpc-js';
import { KontikiError } from '#src/base/errors.ts';
import { buildGrpcServices } from '../system/messages.ts';
import { CRI_IMAGE_CALLS, CRI_MESSAGES, CRI_RUNTIME_CALLS } from './schema.ts';

const CALL_MS = 60_000;
const MESSAGE_BYTES_MAX = 16 * 1024 * 1024;
const DEFAULT_SOCKET = '/run/containerd/containerd.sock';

type Call = (
  request: object,
  options: { deadline: number },
  done: (error: ServiceError | null, answer: unknown) => void,
) => void;

export interface CriEngine {
  /** The socket of containerd, for messages and for `ctr`. */
  socketPath: string;
  call<T>(method: string, request: object, timeoutMs?: number): Promise<T>;
  close(): void;
}

/** The socket, found in the same way as by crictl. */
export function criSocket(): string {
  const given = process.env['CONTAINER_RUNTIME_ENDPOINT'] ?? '';
  return given === '' ? DEFAULT_SOCKET : given.replace(/^unix:\/\//, '');
}

export function connectCri(socketPath: string = criSocket()): CriEngine {
  const definitions = buildGrpcServices('runtime.v1', CRI_MESSAGES, {
    RuntimeService: CRI_RUNTIME_CALLS,
    ImageService: CRI_IMAGE_CALLS,
  });
  // containerd requires a valid gRPC authority, and a socket path is not one.
  const options = { 'grpc.default_authority': 'localhost', 'grpc.max_receive_message_length': MESSAGE_BYTES_MAX };
  const services = Object.entries(definitions).map(([name, definition]) => {
    const Service = makeClientConstructor(definition, name);
    return new Service(`unix://${socketPath}`, credentials.createInsecure(), options);
  });
  return {
    socketPath,
    call: (method, request, timeoutMs = CALL_MS) =>
      new Promise((resolve, reject) => {
        const service = services.find((one) => typeof one[method] === 'function');
        (service?.[method] as Call | undefined)?.call(
          service,
          request,
          { deadline: Date.now() + timeoutMs },
          (error, answer) => {
            if (error) reject(criError(error, { method, socketPath }));
            else resolve(answer as never);
          },
        );
      }),
    close() {
      for (const service of services) service.close();
    },
  };
}

function criError(error: ServiceError, { method, socketPath }: { method: string; socketPath: string }): KontikiError {
  const said = error.details || error.message;
  switch (error.code) {
    case codes.NOT_FOUND:
      return new KontikiError('RUNTIME_NOT_FOUND', said, 'never', error);
    case codes.UNIMPLEMENTED:
      return new KontikiError(
        'RUNTIME_UNSUPPORTED',
        `the engine at ${socketPath} does not know ${method} of the container runtime interface v1: containerd 1.6 or later is needed, with its plug-in cri enabled (disabled_plugins in /etc/containerd/config.toml)`,
        'never',
        error,
      );
    case codes.UNAVAILABLE:
    case codes.DEADLINE_EXCEEDED:
      return new KontikiError(
        'RUNTIME_UNAVAILABLE',
        `no containerd answers at ${socketPath} (${method}: ${said}); start it, or set CONTAINER_RUNTIME_ENDPOINT to its address`,
        'later',
        error,
      );
    default:
      return new KontikiError('RUNTIME_REFUSED', said, 'later', error);
  }
}
