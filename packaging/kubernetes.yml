# Three nodes of kvs-node, for Kubernetes 1.31 or later. Untested on a real Kubernetes.
# docs/store/kubernetes.md explains how to deploy them, replace a lost volume and restore a backup.
apiVersion: v1
kind: ConfigMap
metadata: { name: kvs }
data:
  # Each pod's node ID, and how that node enters the cluster. An ID belongs to a data directory, so
  # a pod that loses its volume needs a new one.
  kvs-1: 1 --peer=1=kvs-1.kvs:2380,2=kvs-2.kvs:2380,3=kvs-3.kvs:2380
  kvs-2: 2 --peer=1=kvs-1.kvs:2380,2=kvs-2.kvs:2380,3=kvs-3.kvs:2380
  kvs-3: 3 --peer=1=kvs-1.kvs:2380,2=kvs-2.kvs:2380,3=kvs-3.kvs:2380
  start: |
    read -r id options < "/config/$POD"
    exec kvs-node run --config=/config/kvs.conf --id="$id" --data-dir="/data/node-$id" $options
  kvs.conf: |
    addr 0.0.0.0:4000
    password-file /secrets/password
    client-tls-cert /secrets/tls.crt
    client-tls-key /secrets/tls.key
    peer-addr 0.0.0.0:2380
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
      securityContext: { runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 }
      # Two nodes on one machine would fail together, and take the quorum with them.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: kvs } }
      containers:
        - name: kvs-node
          image: keyproof
          imagePullPolicy: IfNotPresent
          command: [sh, /config/start]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: KVS_NODE_ADVERTISE_PEER_ADDR, value: "$(POD).kvs:2380" }
            # For `kubectl exec POD -- kvs-admin cluster ...`.
            - { name: KVS_ADMIN_ADDR, value: "$(POD).kvs:2380" }
            - { name: KVS_ADMIN_TOKEN_FILE, value: "/secrets/token" }
            - { name: KVS_ADMIN_TLS_CERT, value: "/secrets/tls.crt" }
            - { name: KVS_ADMIN_TLS_KEY, value: "/secrets/tls.key" }
            - { name: KVS_ADMIN_TLS_CA, value: "/secrets/ca.crt" }
          # The node takes its memory budget from this limit. A CPU limit would delay heartbeats.
          resources:
            requests: { cpu: 1, memory: 2Gi }
            limits: { memory: 2Gi }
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
