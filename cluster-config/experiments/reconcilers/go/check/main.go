package main

import (
	corev1 "k8s.io/api/core/v1"

	"example.com/operator/database"
)

// Name your Reconciler here, and what its SetupWithManager watches.
func main() {
	checker := NewChecker(database.Scheme())
	checker.For(&database.Database{}).
		Owns(&corev1.ConfigMap{}).
		Complete(&database.Reconciler{Client: checker.Client, APIReader: checker.APIReader})
}
