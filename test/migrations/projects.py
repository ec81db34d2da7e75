"""For each migration tool, the smallest project around its recipe: configuration, and a migration with the handler."""

# Each migration reads the handler's SQL from db/handler.sql.
PROJECTS = {
    "Rails": {
        "bin/rails": """
            #!/usr/bin/ruby
            APP_PATH = File.expand_path("../config/application", __dir__)
            require "rails/commands"
        """,
        "config.ru": "",
        "Rakefile": """
            require_relative "config/application"
            Rails.application.load_tasks
        """,
        "config/application.rb": """
            require "rails"
            require "active_record/railtie"
            module Shop
              class Application < Rails::Application
                config.eager_load = false
                config.active_record.schema_format = :sql
              end
            end
        """,
        "config/environment.rb": """
            require_relative "application"
            Rails.application.initialize!
        """,
        "db/migrate/20260102000000_add_handler.rb": """
            class AddHandler < ActiveRecord::Migration[6.1]
              def up
                connection.execute(File.read("db/handler.sql"))
              end
            end
        """,
    },
    "Django": {
        "manage.py": """
            import os
            from django.core.management import execute_from_command_line
            os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
            execute_from_command_line()
        """,
        "settings.py": """
            from pathlib import Path
            BASE_DIR = Path(__file__).parent
            SECRET_KEY = "test"
            INSTALLED_APPS = ["shop"]
            DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop",
                                     "TEST": {"NAME": "shop_test"}}}
        """,
        "shop/__init__.py": "",
        "shop/models.py": "",
        "shop/migrations/__init__.py": "",
        "shop/migrations/0002_handler.py": """
            from pathlib import Path
            from django.db import migrations
            class Migration(migrations.Migration):
                dependencies = [("shop", "0001_acemq")]
                operations = [migrations.RunSQL([Path("db/handler.sql").read_text()])]
        """,
        "shop/tests.py": """
            from django.db import connection
            from django.test import TestCase
            class Sending(TestCase):
                def test_it(self):
                    with connection.cursor() as cursor:
                        cursor.execute("SELECT acemq.outbox_add('orders', 'order.placed', '[1]')")
                        cursor.execute("SELECT payload::text FROM acemq.test_messages()")
                        self.assertEqual(cursor.fetchall(), [("[1]",)])
        """,
    },
    "Alembic": {
        "alembic.ini": """
            [alembic]
            script_location = migrations
        """,
        "migrations/env.py": """
            import os
            from alembic import context
            from sqlalchemy import create_engine
            with create_engine(os.environ["DATABASE_URL"]).connect() as connection:
                context.configure(connection=connection)
                with context.begin_transaction():
                    context.run_migrations()
        """,
        "migrations/versions/0002_handler.py": """
            from pathlib import Path
            from alembic import op
            revision = "0002"
            down_revision = "0001"
            def upgrade():
                op.get_bind().exec_driver_sql(Path("db/handler.sql").read_text())
        """,
    },
    "dbmate": {
        # It cannot read a file, so the test fills this in.
        "db/migrations/20260102000000_handler.sql": """
            -- migrate:up
            @HANDLER@
            -- migrate:down
        """,
    },
    "Knex": {
        "package.json": "{}",
        "migrations/20260102000000_handler.js": """
            exports.up = (knex) => knex.raw(require("node:fs").readFileSync("db/handler.sql", "utf8"));
            exports.down = () => Promise.resolve();
        """,
    },
    "Liquibase": {
        # The test appends an includeAll of this folder to the changelog.
        "changes/2_handler.sql": """
            --liquibase formatted sql
            --changeset shop:handler splitStatements:false
            @HANDLER@
        """,
    },
}

BAD_HANDLER = "CREATE FUNCTION bill_badly(jsonb) RETURNS void LANGUAGE sql AS 'SELECT'"

# The file and text of a migration that only a later release has.
LATER_MIGRATIONS = {
    "Rails": ("db/migrate/20260103000000_later.rb", f"""
        class Later < ActiveRecord::Migration[6.1]
          def up
            connection.execute("{BAD_HANDLER}")
          end
        end
    """),
    "Django": ("shop/migrations/0003_later.py", f"""
        from django.db import migrations
        class Migration(migrations.Migration):
            dependencies = [("shop", "0002_handler")]
            operations = [migrations.RunSQL("{BAD_HANDLER}")]
    """),
    "Alembic": ("migrations/versions/0003_later.py", f"""
        from alembic import op
        revision = "0003"
        down_revision = "0002"
        def upgrade():
            op.execute("{BAD_HANDLER}")
    """),
    "dbmate": ("db/migrations/20260103000000_later.sql", f"""
        -- migrate:up
        {BAD_HANDLER};
        -- migrate:down
    """),
    "Knex": ("migrations/20260103000000_later.js", f"""
        exports.up = (knex) => knex.raw("{BAD_HANDLER}");
        exports.down = () => Promise.resolve();
    """),
    "Liquibase": ("changes/3_later.sql", f"""
        --liquibase formatted sql
        --changeset shop:later
        {BAD_HANDLER};
    """),
}
