apiVersion: v1
kind: Pod
metadata: { name: resize }
spec:
  terminationGracePeriodSeconds: 1
  resources: { limits: { memory: 128Mi, cpu: 500m }, requests: { memory: 64Mi, cpu: 300m } }
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c, 'echo done; sleep 100000']
      resources: { limits: { memory: 32Mi, cpu: 200m }, requests: { memory: 16Mi, cpu: 100m } }
      volumeMounts: [{ name: image, mountPath: /image, subPath: bin }]
    - name: other
      image: busybox:1.36
      command: [sleep, '100000']
  volumes: [{ name: image, image: { reference: 'busybox:1.36' } }]
