/** A site's page charts the requests that a real proxy has served. It is long, because a rate needs two scrapes. */
import { get } from 'node:http';
import type { Ingress } from '#src/api/objects/networking.ts';
import { CHROMIUM, dashboardLab, goTo, openDashboard } from '#test/support/dashboard.ts';
import { eventually, kubectlPath } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { requireFair } from './pages/fair.ts';

/** The Pod shares the host's network, so it listens at a port of the lab's range that no node uses. */
const siteAt = (port: number): string => `
apiVersion: v1
kind: Pod
metadata: { name: shop, labels: { app: shop } }
spec:
  containers:
    - name: shop
      image: none
      command:
        - ${process.execPath}
        - -e
        - require('http').createServer(({ url }, to) => setTimeout(() => to.writeHead(+url.slice(1) || 200).end(), 60)).listen(${port}, process.env.POD_IP)
---
apiVersion: v1
kind: Service
metadata: { name: shop }
spec: { selector: { app: shop }, ports: [{ port: ${port} }] }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: shop }
spec:
  rules:
    - host: shop.example
      http: { paths: [{ path: /, pathType: Prefix, backend: { service: { name: shop, port: { number: ${port} } } } }] }
`;

needs('chromium, kubectl', CHROMIUM !== undefined && kubectlPath !== undefined)(
  "a site's page charts its requests, server errors and latency",
  async (t) => {
    t.timeout(900_000);
    const it = await dashboardLab(1);
    t.teardown(() => it.close());
    const { lab } = it;
    t.like(await lab.up(), { code: 0 });
    t.like(await lab.apply(siteAt(lab.port + 15)), { code: 0 });
    const { ip, ports } = await eventually('the site has an address', 60_000, async () => {
      const { stdout } = await lab.kubectl('get', 'ingress', 'shop', '-o', 'json');
      return (JSON.parse(stdout) as Ingress).status?.loadBalancer?.ingress?.[0];
    });
    const page = await openDashboard(it);
    let count = 0;
    // Five requests a second, of which every tenth fails.
    const visitors = setInterval(() => {
      count += 1;
      const path = count % 10 === 0 ? '/500' : '/200';
      const request = { host: ip, port: ports?.[0]?.port, path, headers: { host: 'shop.example' }, agent: false };
      get(request, (response) => response.resume()).on('error', (error) => t.log(error.message));
    }, 200);
    t.teardown(() => clearInterval(visitors));

    await goTo(page, '#/object/networking.k8s.io/ingresses/default/shop');
    await eventually('the charts show the traffic', 90_000, async () => {
      const captions = await page.locator('.site figcaption b').allInnerTexts();
      const [requests = 0, errors = 0, latencyMs = 0] = captions.map((text) => Number.parseFloat(text));
      if (requests > 3 && requests < 6 && errors > 0 && errors < requests / 5 && latencyMs >= 60) return true;
      throw new Error(`the captions are ${captions.join(', ')}`);
    });
    t.is(await page.locator('.site figure canvas').count(), 3);
    await requireFair(t, page, 'a site with traffic');
  },
);
