/** A small device plugin on real sockets, which speaks `deviceplugin v1beta1` to a node. */
import {
  Client,
  credentials,
  Server,
  ServerCredentials,
  type ServerWritableStream,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { PLUGIN_SERVICES } from '#src/drivers/plugins/schema.ts';

type Unary = (call: { request: Record<string, unknown> }, done: (error: Error | null, answer?: object) => void) => void;

/** Calls a gRPC method on a Unix socket, with the authority header that Go programs send. */
export async function askAt(path: string, method: string, request: object = {}, authority = path): Promise<object> {
  const [service = '', name = ''] = method.split('/');
  const definition = (PLUGIN_SERVICES[service] as unknown as ServiceDefinition)[name]!;
  const client = new Client(`unix://${path}`, credentials.createInsecure(), { 'grpc.default_authority': authority });
  try {
    return await new Promise((resolve, reject) => {
      client.makeUnaryRequest(
        definition.path,
        definition.requestSerialize,
        definition.responseDeserialize as (bytes: Buffer) => object,
        request,
        { deadline: Date.now() + 20_000 },
        (error, answer) => (error === null && answer !== undefined ? resolve(answer) : reject(error ?? new Error('?'))),
      );
    });
  } finally {
    client.close();
  }
}

export class TestDevicePlugin {
  readonly resource: string;
  /** Whether each device is healthy, keyed by id. */
  readonly devices: Map<string, boolean>;
  readonly calls: string[] = [];
  /** The device ids in order of preference. Empty means no preference. */
  preferred: string[] = [];
  /** Returns the Allocate response of a container for these devices. */
  needs: (ids: string[]) => object = (ids) => ({ envs: { DEVICES: ids.join() } });
  #server: Server | undefined;
  readonly #watchers = new Set<ServerWritableStream<object, object>>();

  constructor(resource: string, ids: string[]) {
    this.resource = resource;
    this.devices = new Map(ids.map((id) => [id, true]));
  }

  #list(): object {
    const health = (isHealthy: boolean): string => (isHealthy ? 'Healthy' : 'Unhealthy');
    return {
      devices: [...this.devices].map(([id, one]) => ({ id, health: health(one), topology: { nodes: [{ id: 1 }] } })),
    };
  }

  /** Sends the current device list to the node. */
  tell(): void {
    for (const watcher of this.#watchers) watcher.write(this.#list());
  }

  async start(directory: string, more: object = {}): Promise<void> {
    const endpoint = `${this.resource.replaceAll('/', '-')}.sock`;
    const path = join(directory, endpoint);
    const answer =
      (name: string, make: (request: Record<string, never>) => object): Unary =>
      ({ request }, done) => {
        this.calls.push(name);
        done(null, make(request as Record<string, never>));
      };
    const idsOf = (request: { containerRequests: { ids: string[] }[] }): string[] =>
      request.containerRequests[0]?.ids ?? [];
    const server = new Server();
    server.addService(
      PLUGIN_SERVICES['v1beta1.DevicePlugin'] as unknown as ServiceDefinition,
      {
        GetDevicePluginOptions: answer('GetDevicePluginOptions', () => ({})),
        ListAndWatch: (stream: ServerWritableStream<object, object>) => {
          this.#watchers.add(stream);
          stream.on('cancelled', () => this.#watchers.delete(stream));
          stream.write(this.#list());
        },
        GetPreferredAllocation: answer('GetPreferredAllocation', () => ({
          containerResponses: [{ ids: this.preferred }],
        })),
        Allocate: answer('Allocate', (request) => ({ containerResponses: [this.needs(idsOf(request as never))] })),
        PreStartContainer: answer('PreStartContainer', () => ({})),
      } as UntypedServiceImplementation,
    );
    rmSync(path, { force: true });
    await new Promise<void>((resolve, reject) => {
      server.bindAsync(`unix://${path}`, ServerCredentials.createInsecure(), (error) =>
        error === null ? resolve() : reject(error),
      );
    });
    this.#server = server;
    await askAt(join(directory, 'kubelet.sock'), 'v1beta1.Registration/Register', {
      version: 'v1beta1',
      endpoint,
      resourceName: this.resource,
      options: { preStartRequired: true, getPreferredAllocationAvailable: this.preferred.length > 0 },
      ...more,
    });
  }

  stop(): void {
    this.#watchers.clear();
    this.#server?.forceShutdown();
  }
}
