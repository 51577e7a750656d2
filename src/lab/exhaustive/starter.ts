/** The template files that `kontiki lab init --reconciler` writes. They assume the layout of a Kubebuilder project. */

/** The patterns of the files that show where a project has its types and its controllers. */
export const GO_LAYOUT_PATTERNS = {
  api: '{,pkg/}{api,apis}/**/*types.go',
  controller: '{,internal/,pkg/}{controller,controllers}/**/*controller.go',
};

export const starterReconcilerMain = (
  goModule: string,
  {
    api = 'api/v1',
    controller = 'internal/controller',
  }: Partial<Record<keyof typeof GO_LAYOUT_PATTERNS, string | undefined>> = {},
): string => `package main

import (
	"context"

	"k8s.io/client-go/kubernetes/scheme"

	api "${goModule}/${api}"
	controller "${goModule}/${controller}"
)

// Set up your controllers, indexes and webhooks here, as your operator's own main does.
func main() {
	must(api.AddToScheme(scheme.Scheme))
	mgr := NewChecker(scheme.Scheme).Manager()
	must((&controller.ExampleReconciler{Client: mgr.GetClient(), Scheme: mgr.GetScheme()}).SetupWithManager(mgr))
	must(mgr.Start(context.Background()))
}
`;

/** The keys of a kustomization that change nothing that the search needs. */
const PLAIN_KEYS = /^(?:apiVersion|kind|resources|configurations|patches\w*):$|^(?:apiVersion|kind): /;

/**
 * The generated definitions need no kubectl, and name no conversion webhook, which would not run. But a kustomization that
 * changes them in another way is needed.
 */
export function definitionsFolderFor(kustomization: string): string {
  const lines = kustomization.split('\n').map((line) => line.replace(/#.*/, '').trim());
  const changes = lines.filter(
    (line) => line !== '' && !PLAIN_KEYS.test(line) && !/bases\/|kustomizeconfig/.test(line),
  );
  return changes.length > 0 && !changes.some((line) => /webhook|cainjection/.test(line))
    ? 'config/crd'
    : 'config/crd/bases';
}

export const starterReconcilerExperiment = (definitions: string): string => `controller:
  reconcile: [go, run, .]
  run: [go, run, ., cluster] # for --target local
setup: [../${definitions}]
story:
  - apply: ../config/samples/example.yaml
  - delete: Example/example
`;

/** The adapter handles every other difference between the versions at run time. A client's Get has options since 0.13. */
export const adapterForGoModule = (adapter: string, goMod: string): string =>
  Number(/sigs\.k8s\.io\/controller-runtime v0\.(\d+)/.exec(goMod)?.[1]) < 13
    ? adapter.replace(', _ ...client.GetOption', '')
    : adapter;
