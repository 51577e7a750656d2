/** Serves the dashboard on a real port, over a store without consensus and without kubelets, for browser tests. */
import { createServerCache } from '#src/client/cache.ts';
import { createClusterProxy } from '#src/dashboard/clusters.ts';
import { createDashboard, type DashboardOptions } from '#src/dashboard/dashboard.ts';
import { createObjectSearch, listReadableNamespaces } from '#src/dashboard/find.ts';
import { createNetworkInspector } from '#src/dashboard/network/network.ts';
import { createOpenIdLogin } from '#src/dashboard/openid.ts';
import { createOverviewSource } from '#src/dashboard/overview.ts';
import { createDashboardSessions } from '#src/dashboard/sessions.ts';
import { createStorageSummarizer } from '#src/dashboard/storage/storage.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createJwtSignatureVerifier } from '#src/drivers/crypto/web-keys.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createDashboardAssets } from '#src/host/dashboard-files.ts';
import { createClusterDiagnoser } from '#src/health/diagnoses.ts';
import { realServer, type RealServer } from './real-server.ts';
import { tokenKeys } from './token-keys.ts';
import type { OidcSettings } from '#src/server/registry/config.ts';

export interface PageServer extends RealServer {
  /** The address of the page. */
  url: string;
  /** Returns the page's address with a one-time administrator login. */
  login(): Promise<string>;
}

export async function pageServer(
  given: { oidc?: OidcSettings; more?: Partial<DashboardOptions> } = {},
): Promise<PageServer> {
  const { oidc, more } = given;
  const keys = await tokenKeys();
  const http = createHttp();
  let sessions: ReturnType<typeof createDashboardSessions> | undefined;
  const server = await realServer(
    ({ registry, clock, random, log, reader }) => {
      const client = registry.clientFor({ user: 'system:apiserver', groups: ['system:masters'] });
      const cache = createServerCache({ client, clock, log, random });
      const objects = createOverviewSource({ cache, clock, crypto: createCrypto(), registry });
      const view = () => reader.local();
      const own = createDashboardSessions({ keys, clock, random, registry });
      sessions = own;
      return {
        extraRoutes: createDashboard({
          registry,
          random,
          objects,
          diagnose: createClusterDiagnoser({ registry, clock, crypto: createCrypto(), objects }),
          sessions: own,
          files: createDashboardAssets(),
          find: createObjectSearch({ registry, clock, view }),
          namespaces: (identity, listed) => listReadableNamespaces({ registry, clock, view }, identity, listed),
          members: () => Promise.resolve({ by: 'n1', nodes: [], silent: {}, survival: null }),
          network: createNetworkInspector({ registry, objects }),
          storage: createStorageSummarizer({ registry, objects }),
          moments: () => ({ nowMs: clock.wallMs(), moments: [] }),
          doors: { open: () => Promise.reject(new Error('there are no Pods to open')) },
          clusters: createClusterProxy({ registry, http }),
          openid: createOpenIdLogin({
            settings: oidc,
            http,
            clock,
            random,
            authenticateToken: registry.authenticateToken,
            login: (identity, untilMs) => own.loginOf(identity, untilMs),
          }),
          ...more,
        }),
      };
    },
    {
      tokens: keys,
      http,
      jwtVerifier: createJwtSignatureVerifier(),
      ...(oidc !== undefined && { config: { externalAuth: { oidc } } }),
    },
  );
  const url = `https://127.0.0.1:${server.port}/ui/`;
  return {
    ...server,
    url,
    async login() {
      const opened = await sessions?.loginOf(
        { user: 'ann', groups: ['system:masters', 'system:authenticated'] },
        Date.now() + 86_400_000,
      );
      return `${url}#login=${opened?.token}`;
    },
  };
}
