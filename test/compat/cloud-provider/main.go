// Command cloud is the real cloud-controller-manager of k8s.io/cloud-provider, with a cloud that is a JSON file.
// test/compat/cloud-provider.long.test.ts runs it against a cluster.
package main

import (
	"context"
	"encoding/json"
	"os"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	cloudprovider "k8s.io/cloud-provider"
	"k8s.io/cloud-provider/app"
	"k8s.io/cloud-provider/app/config"
	"k8s.io/cloud-provider/names"
	"k8s.io/cloud-provider/options"
	"k8s.io/component-base/cli"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/klog/v2"
)

func main() {
	opts, err := options.NewCloudControllerManagerOptions()
	if err != nil {
		klog.Fatal(err)
	}
	initialize := func(*config.CompletedConfig) cloudprovider.Interface { return cloud{os.Getenv("CLOUD_FILE")} }
	command := app.NewCloudControllerManagerCommand(opts, initialize, app.DefaultInitFuncConstructors,
		names.CCMControllerAliases(), cliflag.NamedFlagSets{}, wait.NeverStop)
	os.Exit(cli.Run(command))
}

// state is the content of the file. The test changes it while this program runs.
type state struct {
	// The addresses of each machine, by node name.
	Machines map[string][]v1.NodeAddress
	// The address that every load balancer gets.
	BalancerIP string
}

type cloud struct{ file string }

func (c cloud) read() (s state, err error) {
	text, err := os.ReadFile(c.file)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	return s, err
}

func (c cloud) Initialize(cloudprovider.ControllerClientBuilder, <-chan struct{}) {}
func (c cloud) ProviderName() string                                              { return "fake" }
func (c cloud) HasClusterID() bool                                                { return true }
func (c cloud) InstancesV2() (cloudprovider.InstancesV2, bool)                    { return c, true }
func (c cloud) LoadBalancer() (cloudprovider.LoadBalancer, bool)                  { return c, true }
func (c cloud) Instances() (cloudprovider.Instances, bool)                        { return nil, false }
func (c cloud) Zones() (cloudprovider.Zones, bool)                                { return nil, false }
func (c cloud) Clusters() (cloudprovider.Clusters, bool)                          { return nil, false }
func (c cloud) Routes() (cloudprovider.Routes, bool)                              { return nil, false }

func (c cloud) InstanceExists(_ context.Context, node *v1.Node) (bool, error) {
	s, err := c.read()
	return s.Machines[node.Name] != nil, err
}

func (c cloud) InstanceShutdown(context.Context, *v1.Node) (bool, error) { return false, nil }

func (c cloud) InstanceMetadata(_ context.Context, node *v1.Node) (*cloudprovider.InstanceMetadata, error) {
	s, err := c.read()
	if err != nil {
		return nil, err
	}
	if s.Machines[node.Name] == nil {
		return nil, cloudprovider.InstanceNotFound
	}
	return &cloudprovider.InstanceMetadata{
		ProviderID:    "fake://" + node.Name,
		InstanceType:  "small",
		Region:        "north",
		Zone:          "north-1",
		NodeAddresses: s.Machines[node.Name],
	}, nil
}

func (c cloud) GetLoadBalancerName(_ context.Context, _ string, service *v1.Service) string {
	return cloudprovider.DefaultLoadBalancerName(service)
}

func (c cloud) GetLoadBalancer(context.Context, string, *v1.Service) (*v1.LoadBalancerStatus, bool, error) {
	s, err := c.read()
	return &v1.LoadBalancerStatus{Ingress: []v1.LoadBalancerIngress{{IP: s.BalancerIP}}}, true, err
}

func (c cloud) EnsureLoadBalancer(ctx context.Context, cluster string, service *v1.Service, _ []*v1.Node) (*v1.LoadBalancerStatus, error) {
	status, _, err := c.GetLoadBalancer(ctx, cluster, service)
	return status, err
}

func (c cloud) UpdateLoadBalancer(context.Context, string, *v1.Service, []*v1.Node) error { return nil }
func (c cloud) EnsureLoadBalancerDeleted(context.Context, string, *v1.Service) error      { return nil }
