"""Traffic for the tests and benchmarks of the datapath. One process holds the sockets of all pods and hosts.

| module | job |
|---|---|
| `site` | fills a lab with tenants and Services, and names the paths between them |
| `places` | opens sockets and runs commands in network namespaces, and builds a bare Geneve link |
| `ring` | makes many socket calls with one system call |
| `paths` | sends traffic along a path, and times or counts it |
| `loads` | the traffic with which one tenant can harm its neighbours |
"""
