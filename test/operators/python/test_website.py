"""An ordinary suite with kopf's runner, for the cluster in $KUBECONFIG. Nothing in it knows Kontiki."""
import time
import unittest

import kubernetes
from kopf.testing import KopfRunner

PATIENCE_SECONDS = 60
WEBSITES = ('example.com', 'v1', 'default', 'websites')

kubernetes.config.load_kube_config()
custom = kubernetes.client.CustomObjectsApi()


def deployments():
    return [one.metadata.name for one in kubernetes.client.AppsV1Api().list_namespaced_deployment('default').items]


class WebsiteTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(KopfRunner(['run', '--standalone', '--all-namespaces', '--quiet', 'website.py']))

    def eventually(self, holds):
        end = time.monotonic() + PATIENCE_SECONDS
        while not holds():
            self.assertLess(time.monotonic(), end, 'timed out')
            time.sleep(0.1)

    def deploy(self, name):
        spec = {'image': 'nginx', 'replicas': 2}
        site = {'apiVersion': 'example.com/v1', 'kind': 'Website', 'metadata': {'name': name}, 'spec': spec}
        custom.create_namespaced_custom_object(*WEBSITES, site)
        self.eventually(lambda: name in deployments())

    def test_website_gets_deployment(self):
        self.deploy('shop')

    def test_website_becomes_ready(self):
        self.deploy('blog')
        self.eventually(lambda: custom.get_namespaced_custom_object(*WEBSITES, 'blog').get('status') == {'readyReplicas': 2})

    def test_deployment_is_removed_with_its_website(self):
        self.deploy('wiki')
        custom.delete_namespaced_custom_object(*WEBSITES, 'wiki')
        self.eventually(lambda: 'wiki' not in deployments())
