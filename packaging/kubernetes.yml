# Three nodes of kvs-node, for Kubernetes 1.31 or later. Untested on a real Kubernetes.
#
# Build the image from the Dockerfile. docs/operator.md shows how to create the token and the
# certificate, which must name kvs-1.kvs, kvs-2.kvs, kvs-3.kvs and kvs-redis. Then:
#
#   kubectl create secret generic kvs --from-file=password --from-file=token \
#     --from-file=ca.crt --from-file=tls.crt --from-file=tls.key
#   kubectl apply -f kubernetes.yml
apiVersion: v1
kind: ConfigMap
metadata: { name: kvs }
data:
  kvs.conf: |
    data-dir /data/node
    addr 0.0.0.0:4000
    password-file /secrets/password
    client-tls-cert /secrets/tls.crt
    client-tls-key /secrets/tls.key
    peer-addr 0.0.0.0:2380
    peer 1=kvs-1.kvs:2380,2=kvs-2.kvs:2380,3=kvs-3.kvs:2380
    token-file /secrets/token
    tls-cert /secrets/tls.crt
    tls-key /secrets/tls.key
    tls-ca /secrets/ca.crt
    metrics-addr 0.0.0.0:9400
    metrics-public yes
---
# The names of the nodes. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata: { name: kvs }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: kvs }
  ports: [{ name: peer, port: 2380 }]
---
# For Redis clients. Every node accepts every command.
apiVersion: v1
kind: Service
metadata: { name: kvs-redis }
spec:
  selector: { app: kvs }
  ports: [{ name: redis, port: 4000 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kvs }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: kvs } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kvs }
spec:
  serviceName: kvs
  replicas: 3
  ordinals: { start: 1 }
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: kvs } }
  template:
    metadata: { labels: { app: kvs } }
    spec:
      securityContext: { runAsNonRoot: true, fsGroup: 1000 }
      containers:
        - name: kvs-node
          image: keyproof
          imagePullPolicy: IfNotPresent
          command: [kvs-node, run, --config=/config/kvs.conf]
          env:
            - name: KVS_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
          livenessProbe: { httpGet: { path: /livez, port: 9400 }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /healthz, port: 9400 }, timeoutSeconds: 5 }
          securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false }
          volumeMounts:
            - { name: config, mountPath: /config }
            - { name: secrets, mountPath: /secrets }
            - { name: data, mountPath: /data }
      volumes:
        - { name: config, configMap: { name: kvs } }
        - { name: secrets, secret: { secretName: kvs } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
