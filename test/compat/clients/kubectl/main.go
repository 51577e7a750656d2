// The commands of kubectl, from their library, in the version that Kontiki serves: Debian and conda-forge have only older
// ones. ../../newest-clients.long.test.ts builds it.
package main

import (
	"k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/util"
)

func main() {
	command := cmd.NewDefaultKubectlCommand()
	command.SilenceErrors = true
	util.CheckErr(command.Execute())
}
