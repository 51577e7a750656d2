// The commands of the newest Helm, from their library: conda-forge has only older ones.
// ../../newest-clients.long.test.ts builds it.
package main

import (
	"log"
	"os"

	"helm.sh/helm/v4/pkg/cmd"
	"helm.sh/helm/v4/pkg/kube"
)

func main() {
	kube.ManagedFieldsManager = "helm"
	command, err := cmd.NewRootCmd(os.Stdout, os.Args[1:], cmd.SetupLogging)
	if err == nil {
		err = command.Execute()
	}
	if err != nil {
		log.Fatal(err)
	}
}
