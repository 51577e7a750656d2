package main

import (
	corev1 "k8s.io/api/core/v1"
	api "sigs.k8s.io/agent-sandbox/api/v1alpha1"
	"sigs.k8s.io/agent-sandbox/controllers"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

// The Reconciler of Sandboxes, as its module publishes it.
func main() {
	isLabelled := predicate.NewPredicateFuncs(func(object client.Object) bool {
		return object.GetLabels()["agents.x-k8s.io/sandbox-name-hash"] != ""
	})
	checker := NewChecker(controllers.Scheme)
	checker.For(&api.Sandbox{}).
		Watches(&corev1.Pod{}, &handler.EnqueueRequestForObject{}, isLabelled).
		Watches(&corev1.Service{}, &handler.EnqueueRequestForObject{}, isLabelled).
		Complete(&controllers.SandboxReconciler{Client: checker.Client, Scheme: controllers.Scheme})
}
