/** The two files that a user of `kontiki lab init --reconciler` edits. They assume the layout of a Kubebuilder project. */

export const starterReconcilerMain = (goModule: string): string => `package main

import (
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/client-go/kubernetes/scheme"

	api "${goModule}/api/v1"
	"${goModule}/internal/controller"
)

// Name your Reconciler here, and what its SetupWithManager watches.
func main() {
	must(api.AddToScheme(scheme.Scheme))
	checker := NewChecker(scheme.Scheme)
	checker.For(&api.Example{}).
		Owns(&appsv1.Deployment{}).
		Complete(&controller.ExampleReconciler{Client: checker.Client, Scheme: scheme.Scheme})
}
`;

export const STARTER_RECONCILER_EXPERIMENT = `controller:
  reconcile: [go, run, .]
  run: [go, run, ../cmd] # for --target local
setup: [../config/crd/bases]
story:
  - apply: ../config/samples/example.yaml
  - delete: Example/example
`;
