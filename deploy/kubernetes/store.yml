# Three stores. Drain a store before you remove it for good: `pd-ctl store delete ID`, see docs/stores.md.
apiVersion: v1
kind: Service
metadata:
  name: store
  labels: {app: store}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: store}
  ports:
    - {name: client, port: 20160}
    - {name: status, port: 20180}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: store
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: store}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: store
  labels: {app: store}
spec:
  serviceName: store
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "20180"
    spec:
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: store}
      containers:
        - name: store
          image: pd-rs:1.2.0
          imagePullPolicy: IfNotPresent
          command: [/store]
          args:
            - --pd=pd.$(NAMESPACE).svc:2379
            - --addr=0.0.0.0:20160
            - --advertise-addr=$(POD_NAME).store.$(NAMESPACE).svc:20160
            - --status-addr=0.0.0.0:20180
            - --data-dir=/data/store
            - --labels=host=$(NODE_NAME)
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          ports:
            - {name: client, containerPort: 20160}
            - {name: status, containerPort: 20180}
          startupProbe:
            httpGet: {path: /status, port: status}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /status, port: status}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 6
          # Ready when its Regions have caught up after the start. An update waits for this before it stops the next store.
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 8Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
