controller: { builtIn: all }
story:
  - apply:
      - apiVersion: flowcontrol.apiserver.k8s.io/v1
        kind: FlowSchema
        metadata: { name: batch }
        spec: { priorityLevelConfiguration: { name: absent } }
      - apiVersion: v1
        kind: Service
        metadata: { name: door }
        spec: { type: LoadBalancer, ports: [{ port: 80, nodePort: 30080 }] }
      - apiVersion: certificates.k8s.io/v1
        kind: CertificateSigningRequest
        metadata: { name: ann }
        spec:
          signerName: kubernetes.io/kube-apiserver-client
          usages: [client auth]
          request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISE1IQUNBUUF3RGpFTU1Bb0dBMVVFQXd3RFlXNXVNRmt3RXdZSEtvWkl6ajBDQVFZSUtvWkl6ajBEQVFjRApRZ0FFUDNhUGdmTGZQNlJXZWxCN0hjQ1VGSEUwYnlMbnBSak96M2NTeER1eUV6OU4reHArYVlnRmFaTENQbUpmCmpubUZlL2ZOQzBtekhiWnkzbFV2MUF2WDBhQUFNQW9HQ0NxR1NNNDlCQU1DQTBjQU1FUUNJRjN0UDB4Wk5KYXIKYm9KMExYY0ZVdG1FNEN6ZG9ETXZLVDhiL3E4czd3eGtBaUFGemN5RzIyUDZpTjdydlYzYmNyZkh5Y3IvQVZIUAorNXVMTThvSC83STdudz09Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=
      - { apiVersion: v1, kind: Pod, metadata: { name: spared }, spec: { containers: [{ name: main, image: app }] } }
  - patch: csr/ann
    subresource: approval
    with: { status: { conditions: [{ type: Approved, status: 'True', reason: Test }] } }
  - patch: Pod/spared
    subresource: status
    with:
      {
        status:
          { conditions: [{ type: DisruptionTarget, status: 'True', lastTransitionTime: '2020-01-01T00:00:00Z' }] },
      }
  - delete: Service/door
  - apply:
      apiVersion: storage.k8s.io/v1
      kind: VolumeAttributesClass
      metadata: { name: fast }
      driverName: disk.example.com
      parameters: { speed: fast }
  - delete: VolumeAttributesClass/fast
