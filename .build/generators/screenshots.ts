/**
 * Regenerates the screenshots of docs/dashboard.md from a temporary cluster: `node
 * .build/generators/screenshots.ts`. Needs Chromium.
 */
import { fileURLToPath } from 'node:url';
import { dashboardLab, goTo, openDashboard } from '#test/support/dashboard.ts';

const FOLDER = fileURLToPath(new URL('../../docs/', import.meta.url));
/** The example manifests that need no container engine. */
const EXAMPLES = ['hello', 'nightly-backup'].map((name) => `cluster-config/examples/${name}.yaml`);
/** Manifests with the typical failures that every cluster has at some point. */
const TROUBLES = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: mailer }
spec:
  replicas: 2
  selector: { matchLabels: { app: mailer } }
  template:
    metadata: { labels: { app: mailer } }
    spec:
      containers: [{ name: mailer, image: any, command: [sh, -c, 'echo "mailer: no SMTP_HOST is set"; exit 3'] }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: search }
spec:
  selector: { matchLabels: { app: search } }
  template:
    metadata: { labels: { app: search } }
    spec: { containers: [{ name: search, image: any, resources: { requests: { cpu: '48' } } }] }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: hello-for-api }
spec:
  podSelector: { matchLabels: { app: hello } }
  ingress: [{ from: [{ podSelector: { matchLabels: { app: api } } }], ports: [{ port: 8080 }] }]
`;
/** The time to wait for containers to restart and Pods to be scheduled. */
const SETTLE_MS = 25_000;
const DRAW_MS = 4_000;

const it = await dashboardLab(3);
try {
  const { lab } = it;
  await lab.up();
  for (const file of EXAMPLES) await lab.kubectl('apply', '-f', file);
  await lab.apply(TROUBLES);
  await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  const name = await lab.kubectl('get', 'pods', '-l', 'app=mailer', '-o', 'jsonpath={.items[0].metadata.name}');
  const then = new Date().toISOString();
  await lab.kubectl('scale', 'deployment', 'hello', '--replicas=5');
  const views: [file: string, hash: string, scheme: 'light' | 'dark', height: number][] = [
    ['dashboard', '#/overview', 'light', 860],
    ['dashboard-why', `#/object/core/pods/default/${name.stdout}`, 'light', 640],
    ['dashboard-life', `#/object/core/pods/default/${name.stdout}/life`, 'dark', 560],
    ['dashboard-network', '#/network/policies?ns=default&from=mailer&to=hello', 'light', 620],
    ['dashboard-time', `#/time?at=${then}&kind=${encodeURIComponent('apps|deployments')}`, 'light', 760],
  ];
  for (const [file, hash, colorScheme, height] of views) {
    const page = await openDashboard(it, { context: { colorScheme, viewport: { width: 1280, height } } });
    await goTo(page, hash);
    await page.waitForTimeout(DRAW_MS);
    await page.screenshot({ path: `${FOLDER}${file}.png` });
    await page.context().close();
  }
} finally {
  await it.close();
}
