# Three members, each on its own node: `kubectl create namespace pd`, `kubectl apply -n pd -f deploy/kubernetes/`.
# Build the image with deploy/container/Containerfile (the minimal one is enough), push it to your registry, and name it below.
# The headless service publishes members that are not ready yet, because the first start needs all of them.
# To add members or replace a lost volume, see docs/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: pd-peer
  labels: {app: pd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: pd}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
# For clients: any ready member responds for the group.
apiVersion: v1
kind: Service
metadata:
  name: pd
  labels: {app: pd}
spec:
  selector: {app: pd}
  ports:
    - {name: client, port: 2379}
---
# A majority needs two members, so at most one may be evicted at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: pd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pd
  labels: {app: pd}
spec:
  serviceName: pd-peer
  replicas: 3
  # All pods start at once. Updates still replace one pod at a time, and wait until it is ready.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app: pd}
  template:
    metadata:
      labels: {app: pd}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2379"
    spec:
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: pd}
      containers:
        - name: pd
          image: pd-rs:1.2.0
          imagePullPolicy: IfNotPresent
          command: [/pd-server]
          args:
            - --name=$(POD_NAME)
            - --data-dir=/data/pd
            - --client-urls=http://0.0.0.0:2379
            - --peer-urls=http://0.0.0.0:2380
            # PD sends these names to clients and stores, so they must resolve in other namespaces, too.
            - --advertise-client-urls=http://$(POD_NAME).pd-peer.$(NAMESPACE).svc:2379
            - --advertise-peer-urls=http://$(POD_NAME).pd-peer.$(NAMESPACE).svc:2380
            # This line never changes. The first three pods create the group together. Later, a pod with an empty volume
            # joins the running group, whether it is a fourth pod or one that lost its volume.
            - --initial-cluster=pd-0=http://pd-0.pd-peer.$(NAMESPACE).svc:2380,pd-1=http://pd-1.pd-peer.$(NAMESPACE).svc:2380,pd-2=http://pd-2.pd-peer.$(NAMESPACE).svc:2380
            # List each possible pod. The service `pd` has no endpoints while the group lacks a majority, and a new pod would
            # conclude that no group exists. Names of missing pods and the pod's own name do no harm.
            - --join=http://pd.$(NAMESPACE).svc:2379,http://pd-0.pd-peer.$(NAMESPACE).svc:2380,http://pd-1.pd-peer.$(NAMESPACE).svc:2380,http://pd-2.pd-peer.$(NAMESPACE).svc:2380,http://pd-3.pd-peer.$(NAMESPACE).svc:2380,http://pd-4.pd-peer.$(NAMESPACE).svc:2380
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          # The process responds while it waits for the other members or joins. The limit of 10 min allows for a slow volume.
          startupProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 5
            failureThreshold: 120
          # Checks only that this process responds. Kubernetes must not kill a member because others have failed.
          livenessProbe:
            httpGet: {path: /livez, port: client}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          # Ready while this member knows a leader that can serve, and keeps up with applying its log.
          readinessProbe:
            httpGet: {path: /readyz, port: client}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # (Kubernetes 1.30 or newer.) After this pause and SIGTERM, a leader transfers leadership, which takes up to 2 s. The pause lets the
            # services forget this member first, so that no new client connects to it. Do not run `pd-ctl member leader resign`
            # here. On a follower, it would take leadership from a healthy leader.
            preStop:
              sleep: {seconds: 2}
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            # The CPU profiler needs a temporary file.
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
