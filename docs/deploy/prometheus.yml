# The alert rules and the Grafana dashboard treat each Prometheus job as one deployment.
rule_files:
  - alerts.yml

scrape_configs:
  - job_name: shardy
    scrape_interval: 15s
    authorization:
      credentials_file: shardy.token # a token with the role viewer
    static_configs:
      - targets: ["127.0.0.1:7420"] # In a cluster, list every member. Do not scrape through a load balancer.
