apiVersion: v1
kind: Pod
metadata: { name: weights }
spec:
  terminationGracePeriodSeconds: 1
  resources: { requests: { cpu: 300m } }
  containers:
    - name: c
      image: busybox:1.36
      command: [sh, -c, 'echo done; sleep 100000']
      resources: { requests: { cpu: 300m } }
    # A pod with one container gets no cgroup of its own.
    - name: other
      image: busybox:1.36
      command: [sleep, '100000']
