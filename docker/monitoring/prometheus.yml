global:
  scrape_interval: 2s

scrape_configs:
  - job_name: highwater
    static_configs:
      - targets: ["highwater-1:9404", "highwater-2:9404", "highwater-3:9404"]
    relabel_configs:
      - source_labels: [__address__]
        regex: "highwater-(.*):.*"
        target_label: node
