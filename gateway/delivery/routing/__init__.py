"""Routes observations by kind, device, size, age and value (docs/data/routes.md).

Start with `routes`, which does the matching. `config` and `targets` define and validate a spec's routing and
destinations. `verdicts` judges an alert's condition. `rate` is the token bucket of a rate limit.
`names` has the names of the built-in destinations and routes.
"""
