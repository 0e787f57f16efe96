"""Names the directory that has a job's code, and in which the job starts."""

import os

SITE = os.path.dirname(os.path.dirname(os.path.dirname(__file__))) + "/"  # for the job itself, which tests also run elsewhere
SANDBOX_SITE = "/tmp/site/"  # its value on a worker, for the client
